# All options of the litecd config file, with their defaults. To change an option, remove the "#" from its line and from
# the section that contains it. Then run:
#
#   litecd --config-file /etc/litecd/litecd.conf.yml
#
# With a config file, flags and ETCD_ variables are ignored. Durations are integers in nanoseconds, as in etcd:
# 5000000000 is 5 s. Quote strings that YAML would read as a number or a boolean, such as 1e3, 0123 and yes.
# This file is generated. "litecd --help" lists the same options as flags.

# ---- Member ----
#name: "default"  # Name of this member, as used in --initial-cluster.
#data-dir: "default.etcd"  # Path of the data directory.
#wal-dir: ""  # Separate directory for the Raft log, for example on a dedicated disk.
#snapshot-count: 10000  # Compact the Raft log when it holds this many applied entries in addition to --snapshot-catchup-entries.
#snapshot-catchup-entries: 5000  # Applied entries kept after a Raft log compaction, so that slow followers can catch up. A single member keeps none.
#heartbeat-interval: 100  # Interval between heartbeats, in milliseconds.
#election-timeout: 1000  # Time without contact from a leader before an election, in milliseconds.
#initial-election-tick-advance: true  # Start the first election as soon as a quorum is reachable.
#listen-peer-urls: "http://localhost:2380"  # URLs to listen on for peer traffic.
#listen-client-urls: "http://localhost:2379"  # URLs to listen on for client traffic (gRPC and HTTP).
#listen-client-http-urls: ""  # URLs to listen on for HTTP clients. If set, --listen-client-urls serve only gRPC.
#quota-backend-bytes: 0  # Maximum database size in bytes; 0 means 2 GiB (with --auto-maintenance, 25% of the disk), negative means no limit.
#auto-maintenance: false  # Compact history, defragment and clear the NOSPACE alarm automatically. The quota then counts only pages in use.
#auto-maintenance-min-age: 1000000000  # History that --auto-maintenance retains even when space runs out. Above 3s, fast writers can be refused instead of delayed.
#max-txn-ops: 128  # Maximum number of operations in a transaction.
#max-request-bytes: 1572864  # Maximum request size in bytes. If set above 63 MiB, it must be the same on all members.
#max-txn-response-bytes: 268435456  # Maximum size of the response to a transaction or delete, and of a watch's events of one revision, in bytes. The default is at most an eighth of a container's memory limit.
#max-concurrent-streams: 4294967295  # Maximum number of concurrent streams per client connection.
#grpc-keepalive-min-time: 5000000000  # Minimum interval allowed between a client's pings.
#grpc-keepalive-interval: 7200000000000  # Idle time after which the server pings a client; 0 disables pings.
#grpc-keepalive-timeout: 20000000000  # Time to wait for a ping response before closing the connection.
#enable-grpc-gateway: true  # Serve the JSON gateway.
#feature-gates: ""  # Feature gates to enable or disable, as Gate=true,Gate=false.
#socket-options:
#  reuse-port: false  # Set SO_REUSEPORT on listeners. Requires Node 22.12 or later.

# ---- Clustering ----
#initial-advertise-peer-urls: "http://localhost:2380"  # Peer URLs advertised to the other members.
#initial-cluster: "default=http://localhost:2380"  # Initial members of the cluster, as name=url,name=url.
#initial-cluster-state: "new"  # Bootstrap a new cluster ("new") or join one ("existing").
#initial-cluster-token: "etcd-cluster"  # Token that gives a new cluster unique cluster and member ids.
#advertise-client-urls: "http://localhost:2379"  # Client URLs advertised to clients.
#discovery-srv: ""  # DNS domain whose SRV records list the initial members.
#discovery-srv-name: ""  # Suffix of the SRV service names used by --discovery-srv.
#strict-reconfig-check: true  # Reject membership changes that would cause quorum loss.
#pre-vote: true  # Run a Raft pre-vote, so that a rejoining member does not disrupt the cluster.
#auto-compaction-retention: "0"  # History to retain: a duration or a number of hours (periodic mode), or a number of revisions (revision mode). 0 disables auto-compaction. With --auto-maintenance, the default is 24h.
#auto-compaction-mode: "periodic"  # Retain history by age ("periodic") or by count ("revision").
#discovery-config:
#  token: ""  # Token that identifies the cluster in the discovery service.
#  client:
#    endpoints: []  # Endpoints of the discovery service used to bootstrap the cluster.
#    dial-timeout: 2000000000  # Timeout for connecting to the discovery service.
#    request-timeout: 5000000000  # Timeout of a request to the discovery service.
#    keepalive-time: 2000000000  # Interval between pings to the discovery service.
#    keepalive-timeout: 6000000000  # Timeout of a ping to the discovery service.
#    secure:
#      insecure-transport: true  # Use plaintext for discovery endpoints without a scheme, unless another discovery TLS flag is set.
#      insecure-skip-tls-verify: false  # Do not verify the certificate of the discovery service.
#      cert: ""  # Client certificate file for the discovery service.
#      key: ""  # Private key file for --discovery-cert.
#      cacert: ""  # CA file used to verify the discovery service.
#    auth:
#      username: ""  # User for the discovery service, as name or name:password.
#      password: ""  # Password for the discovery service.

# ---- Security ----
#client-crl-file: ""  # Certificate revocation list (CRL) file for client certificates.
#peer-crl-file: ""  # Certificate revocation list (CRL) file for peer certificates.
#self-signed-cert-validity: 1  # Validity of generated self-signed certificates, in years.
#cipher-suites: []  # Allowed TLS cipher suites, using Go's names.
#tls-min-version: "TLS1.2"  # Minimum TLS version: TLS1.2 or TLS1.3.
#tls-max-version: ""  # Maximum TLS version: TLS1.2 or TLS1.3.
#cors: ""  # Origins whose web pages may send requests and open WebSockets; * allows all.
#host-whitelist: "*"  # Host names allowed in plaintext HTTP requests; * allows all.
#client-transport-security:
#  cert-file: ""  # TLS certificate file for the client URLs.
#  key-file: ""  # Private key file for --cert-file.
#  client-cert-auth: false  # Require client certificates, and use their common name (CN) as the user name.
#  allowed-cn: []  # Common names allowed in client certificates (litecd extension).
#  allowed-hostname: []  # Host names allowed in client certificates.
#  trusted-ca-file: ""  # CA file used to verify client certificates. If set, clients must present a certificate.
#  auto-tls: false  # Generate a self-signed certificate for the client URLs.
#peer-transport-security:
#  cert-file: ""  # TLS certificate file for peer connections.
#  key-file: ""  # Private key file for --peer-cert-file.
#  client-cert-auth: false  # Require client certificates from peers.
#  client-cert-file: ""  # Client certificate file for outgoing peer connections, instead of --peer-cert-file.
#  client-key-file: ""  # Private key file for --peer-client-cert-file.
#  trusted-ca-file: ""  # CA file used to verify peer certificates. If set, peers must present a certificate.
#  auto-tls: false  # Generate a self-signed certificate for peer connections.
#  allowed-cn: []  # Common names allowed in peer certificates.
#  allowed-hostname: []  # Host names allowed in peer certificates.
#  skip-client-san-verification: false  # Do not check a connecting peer's address against the subject alternative names in its certificate.

# ---- Auth ----
#auth-token: "simple"  # Auth token type: "simple", or "jwt" followed by options.
#bcrypt-cost: 10  # bcrypt cost for password hashes, from 4 to 31.
#auth-token-ttl: 300  # Seconds after which an unused simple token expires.

# ---- Profiling and monitoring ----
#enable-pprof: false  # Serve profiles of this process at /debug/pprof/.
#metrics: "basic"  # Level of detail: "basic", or "extensive" to add gRPC latency histograms.
#listen-metrics-urls: ""  # Additional URLs that serve only metrics and health checks.
#warning-unary-request-duration: 300000000  # Log a warning for unary RPCs that take longer than this.
#warning-apply-duration: 100000000  # Log a warning for requests that take longer than this to apply.
#enable-distributed-tracing: false  # Send OpenTelemetry traces of unary RPCs.
#distributed-tracing-address: "localhost:4317"  # Address of the trace collector, as host:port. Uses OTLP over plaintext gRPC.
#distributed-tracing-service-name: "etcd"  # Service name in traces.
#distributed-tracing-instance-id: ""  # Instance id of this member in traces.
#distributed-tracing-sampling-rate: 0  # Number of calls to trace per million. If a call is part of a client's trace, the client decides instead.

# ---- Logging ----
#logger: "zap"  # Log implementation. Only "zap" is accepted.
#log-outputs: ["default"]  # Log destinations: default (stderr), stderr, stdout or file paths.
#log-level: "info"  # Minimum log level: debug, info, warn, error, panic or fatal.
#log-format: "json"  # Log format: "json" or "console". Defaults to "console" on a terminal.
#enable-log-rotation: false  # Rotate the log file and the access log. Requires exactly one file in --log-outputs, or --access-log.
#log-rotation-config-json: "{\"maxsize\": 100, \"maxage\": 0, \"maxbackups\": 0, \"localtime\": false, \"compress\": false}"  # Rotation settings: maxsize in MiB, maxage in days (0: unlimited), maxbackups (0: unlimited), localtime and compress.

# ---- Maintenance ----
#corrupt-check-time: 0  # Interval between corruption checks that compare the members' data; 0 disables them.
#compact-hash-check-time: 60000000000  # Interval between comparisons of the members' compaction hashes. Requires the CompactHashCheck feature gate.
#scrub-interval: 86400000000000  # Interval between integrity checks of this member's stored data; 0 disables them.
#compaction-batch-limit: 1000  # Maximum number of revisions processed in one compaction batch.
#compaction-sleep-interval: 10000000  # Pause between compaction batches.
#watch-progress-notify-interval: 600000000000  # Interval between progress notifications to idle watchers.
#bootstrap-defrag-threshold-megabytes: 0  # Defragment after startup if that would free at least this many MiB; 0 means never.
#max-learners: 1  # Maximum number of learners in the cluster.
#downgrade-check-time: 5000000000  # Interval between checks of a downgrade's progress; 0 disables them.

# ---- Continuous backup (litecd extensions) ----
#backup-url: ""  # Back up continuously to s3://BUCKET/PREFIX or file:///DIRECTORY. Set the same URL on every member. S3 credentials, region and endpoint come from the AWS_* environment variables.
#backup-recipient: []  # Encrypt the backup for these age public keys (age1...). Without this flag, the backup is plaintext.
#backup-interval: 2000000000  # Interval between uploads of new writes. An idle cluster uploads nothing.
#backup-snapshot-interval: 21600000000000  # Interval between full snapshots in the backup. A shorter interval makes a restore faster.
#backup-retention: 604800000000000  # Period within which every point remains restorable. Older objects are deleted; 0 keeps everything. If the members differ, the longest period holds.
#backup-log-bytes: 268435456  # Maximum size of the Raft log retained for the backup during an outage of the object store, in bytes. Beyond this size, the backup has a gap and resumes with a new snapshot.

# ---- Client limits and access log (litecd extensions) ----
#max-client-connections: "0"  # Maximum number of connections on which one client (a user, else a certificate name, else a host) may use keys. Client limits apply per member; 0 means no limit, and clients can have their own: 100,backup=0,10.0.0.7=10.
#max-client-watches: "0"  # Maximum number of watches of one client.
#max-client-read-rate: "0"  # Maximum bytes per second that one client may read. Watch events do not count.
#max-client-write-rate: "0"  # Maximum bytes per second that one client may write.
#client-limit-mode: "enforce"  # "enforce" delays or refuses the calls that exceed a client limit. "report" only logs and counts them.
#access-log: ""  # Append one line of JSON per request to this file. --enable-log-rotation also rotates it.
#access-log-requests: "writes"  # The requests that --access-log records: "writes" or "all".

# ---- Unsafe, for recovery and experiments ----
#force-new-cluster: false  # Remove all other members from the cluster, keep the data, and raise the revision. Ignored if also set at the previous start. Refused while the other members have a quorum.
#accept-loss: false  # With --force-new-cluster: go on although the backup or a running member has later writes, or cannot be compared.
#unsafe-no-fsync: false  # Disable fsync. A power failure can then lose acknowledged writes.
