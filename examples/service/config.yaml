perMinute: 3
digestSeconds: 3600
