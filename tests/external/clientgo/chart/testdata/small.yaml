# Fits two releases on one node with two CPUs.
members: {antiAffinity: preferred, resources: {requests: {cpu: 60m, memory: 256Mi}}}
proxy: {resources: {requests: {cpu: 40m}}}
watchHub: {resources: {requests: {cpu: 30m}}}
leaseService: {resources: {requests: {cpu: 50m}}}
nats: {resources: {requests: {cpu: 10m}}}
