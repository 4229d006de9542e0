# Everything that litecd can be told in a file, with its defaults. Take the "#" away from what you change, and from the
# section that it stands in:
#
#   litecd --config-file /etc/litecd/litecd.conf.yml
#
# The file is used alone: beside it flags and ETCD_ variables count for nothing. Durations are whole nanoseconds, as in
# etcd: 5000000000 is 5 s. Text that YAML takes for a number or a boolean, such as 1e3, 0123 and yes, needs quotes.
# This file is generated; "litecd --help" has the same options as flags.

# ---- Member ----
#name: "default"  # Name of this member, as --initial-cluster uses it.
#data-dir: "default.etcd"  # Directory of everything this member stores.
#wal-dir: ""  # Separate directory for the log, perhaps on a disk of its own.
#snapshot-count: 10000  # Applied entries between two checks of how much log may go.
#snapshot-catchup-entries: 5000  # Log entries kept behind what is applied.
#heartbeat-interval: 100  # Time between heartbeats, in milliseconds.
#election-timeout: 1000  # Time without a leader before an election, in milliseconds.
#initial-election-tick-advance: true  # Shorten the first election.
#listen-peer-urls: "http://localhost:2380"  # Where to listen for other members.
#listen-client-urls: "http://localhost:2379"  # Where to listen for clients (gRPC and HTTP).
#listen-client-http-urls: ""  # Where to serve HTTP alone; --listen-client-urls then serve gRPC alone.
#quota-backend-bytes: 0  # Size that the state may grow to; 0 is 2 GiB, below 0 is no limit.
#max-txn-ops: 128  # Most operations in a transaction.
#max-request-bytes: 1572864  # Largest request that is taken, in bytes; above 63 MiB the same on all members.
#max-concurrent-streams: 4294967295  # Most calls at a time on one connection.
#grpc-keepalive-min-time: 5000000000  # A client may not ping more often than this.
#grpc-keepalive-interval: 7200000000000  # Ping a client that has been silent this long; 0 never.
#grpc-keepalive-timeout: 20000000000  # Close a connection whose ping stays unanswered this long.
#enable-grpc-gateway: true  # Serve the JSON gateway.
#feature-gates: ""  # Features to switch, as Gate=true,Gate=false.
#socket-options:
#  reuse-port: false  # Listen with SO_REUSEPORT; needs Node 22.12 or later.

# ---- Clustering ----
#initial-advertise-peer-urls: "http://localhost:2380"  # Where other members reach this one.
#initial-cluster: "default=http://localhost:2380"  # Founding members, as name=url,name=url.
#initial-cluster-state: "new"  # Found a cluster, or join one.
#initial-cluster-token: "etcd-cluster"  # Mixed into the ids, so that clusters stay apart.
#advertise-client-urls: "http://localhost:2379"  # Where clients reach this member.
#discovery-srv: ""  # DNS domain whose SRV records name the members.
#discovery-srv-name: ""  # Suffix of the SRV names.
#strict-reconfig-check: true  # Refuse membership changes that would lose the quorum.
#pre-vote: true  # Ask before an election whether it could be won.
#auto-compaction-retention: "0"  # What automatic compaction keeps: hours, a duration or revisions; 0 is off.
#auto-compaction-mode: "periodic"  # Whether the retention is time or revisions.
#discovery-config:
#  token: ""  # Token of the cluster at the discovery service.
#  client:
#    endpoints: []  # Discovery service to bootstrap from.
#    dial-timeout: 2000000000  # Longest time to connect to the discovery service.
#    request-timeout: 5000000000  # Longest time of a discovery request.
#    keepalive-time: 2000000000  # Time between pings to the discovery service.
#    keepalive-timeout: 6000000000  # Longest wait for the discovery service's answer to a ping.
#    secure:
#      insecure-transport: true  # Reach the discovery service without TLS.
#      insecure-skip-tls-verify: false  # Trust any certificate of the discovery service.
#      cert: ""  # Certificate for the discovery service.
#      key: ""  # Key for the discovery service.
#      cacert: ""  # CA that the discovery service is verified with.
#    auth:
#      username: ""  # User at the discovery service, as name or name:password.
#      password: ""  # Password at the discovery service.

# ---- Security ----
#client-crl-file: ""  # Revoked client certificates.
#peer-crl-file: ""  # Revoked certificates of members.
#self-signed-cert-validity: 1  # Years that certificates made here are valid.
#cipher-suites: []  # TLS cipher suites by Go's names.
#tls-min-version: "TLS1.2"  # Lowest TLS version.
#tls-max-version: ""  # Highest TLS version.
#cors: "*"  # Origins that browsers may call from; * is every one.
#host-whitelist: "*"  # Host names that plain HTTP requests may use; * is every one.
#client-transport-security:
#  cert-file: ""  # Certificate for clients.
#  key-file: ""  # Key of that certificate.
#  client-cert-auth: false  # Demand certificates from clients, and know them by these.
#  allowed-cn: []  # Common names allowed in client certificates (litecd's own).
#  allowed-hostname: []  # Host names allowed in client certificates.
#  trusted-ca-file: ""  # CA that client certificates are verified with.
#  auto-tls: false  # Make a certificate for clients.
#peer-transport-security:
#  cert-file: ""  # Certificate for members.
#  key-file: ""  # Key of that certificate.
#  client-cert-auth: false  # Demand certificates from members.
#  client-cert-file: ""  # Certificate to use when calling members.
#  client-key-file: ""  # Key of that certificate.
#  trusted-ca-file: ""  # CA that members' certificates are verified with.
#  auto-tls: false  # Make a certificate for members.
#  allowed-cn: []  # Common names allowed in members' certificates.
#  allowed-hostname: []  # Host names allowed in members' certificates.
#  skip-client-san-verification: false  # Do not compare members' addresses with their certificates.

# ---- Auth ----
#auth-token: "simple"  # Kind of token: simple, or jwt with its options.
#bcrypt-cost: 10  # Cost of hashing a password.
#auth-token-ttl: 300  # Seconds that a simple token lives.

# ---- Profiling and monitoring ----
#enable-pprof: false  # Serve profiles of this process at /debug/pprof/.
#metrics: "basic"  # extensive adds histograms of gRPC calls.
#listen-metrics-urls: ""  # Where to serve metrics and health alone.
#warning-unary-request-duration: 300000000  # Log calls that take longer.
#warning-apply-duration: 100000000  # Log applied requests that take longer.
#enable-distributed-tracing: false  # Send traces of calls.
#distributed-tracing-address: "localhost:4317"  # Collector of traces: host:port, OTLP over gRPC in clear.
#distributed-tracing-service-name: "etcd"  # Service name in traces.
#distributed-tracing-instance-id: ""  # Name of this member in traces.
#distributed-tracing-sampling-rate: 0  # Traces kept of a million; those that callers began are kept as they say.

# ---- Logging ----
#logger: "zap"  # Logger; its line format is the only one.
#log-outputs: ["default"]  # Where the log goes: default, stderr, stdout or files.
#log-level: "info"  # Lowest level that is logged.
#log-format: "json"  # Form of a log line. At a terminal it is console by default.
#enable-log-rotation: false  # Set the log file aside when it is large, and begin a new one.
#log-rotation-config-json: "{\"maxsize\": 100, \"maxage\": 0, \"maxbackups\": 0, \"localtime\": false, \"compress\": false}"  # When to do so, in MiB, days and files (0: no limit); names in local time or UTC; gzip or not.

# ---- Upkeep ----
#corrupt-check-time: 0  # Time between comparisons of all that the members have stored; 0 never.
#compact-hash-check-time: 60000000000  # Time between looks for compactions to compare the members at, with the gate CompactHashCheck.
#scrub-interval: 86400000000000  # Time between two checks of all that this member has stored; 0 never.
#compaction-batch-limit: 1000  # Revisions looked at in one batch of a compaction.
#compaction-sleep-interval: 10000000  # Pause between batches of a compaction.
#watch-progress-notify-interval: 600000000000  # Time between progress reports to idle watchers.
#bootstrap-defrag-threshold-megabytes: 0  # Defragment after a start when it frees this much.
#max-learners: 1  # Most learners in the cluster.
#downgrade-check-time: 5000000000  # Time between checks of a downgrade; 0 never.

# ---- Unsafe, for recovery and experiments ----
#force-new-cluster: false  # Keep the data and remove all other members. Applies once; refused while they have a quorum.
#unsafe-no-fsync: false  # Do not wait for the disk. Loses data when the power fails.
