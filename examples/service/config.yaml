perMinute: 3
digestSeconds: 86400
