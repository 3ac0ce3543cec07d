# Holdfast's configuration. The keys are the flag names of holdfast(1), as in etcd's configuration file.
# As it is, this file starts a cluster of one member that only this host can reach.
name: default
data-dir: /var/lib/holdfast
listen-client-urls: http://127.0.0.1:2379
advertise-client-urls: http://127.0.0.1:2379
listen-peer-urls: http://127.0.0.1:2380
initial-advertise-peer-urls: http://127.0.0.1:2380

# For more members, set a unique name and reachable URLs above, and list all members.
#initial-cluster: m1=https://10.0.0.1:2380,m2=https://10.0.0.2:2380,m3=https://10.0.0.3:2380

# Join the listed members, and rejoin them if this member's data is lost or damaged. To shrink the cluster,
# shorten the list and run "holdfast resize --config-file" with this file before you stop any member.
auto-membership: true

# Use https URLs and certificates on every address that other hosts can reach. The user holdfast must be
# able to read the files.
#client-transport-security:
#  cert-file: /etc/holdfast/server.crt
#  key-file: /etc/holdfast/server.key
#  trusted-ca-file: /etc/holdfast/client-ca.crt
#  client-cert-auth: true
#peer-transport-security:
#  cert-file: /etc/holdfast/peer.crt
#  key-file: /etc/holdfast/peer.key
#  trusted-ca-file: /etc/holdfast/peer-ca.crt
#  client-cert-auth: true

# Defragment when much of the file is free.
auto-defrag: true

# History grows until it is compacted. Kubernetes compacts by itself.
#auto-compaction-retention: 1h
