// Package runner runs a split Holdfast cluster as local processes: one nats-server, three consensus
// nodes, two watch-hubs, two lease-services and two proxies.
//
// It defines each process's program, ports and directory, the start and stop order, and the
// readiness checks. It does not depend on the protocols between the processes.
//
// Every started process has exited by the time Stop or a failed Start returns. A process that exits
// unexpectedly is reported and does not affect the others. Output is written in whole lines, each
// prefixed with the name of its process. On Linux, the kernel kills the processes if the program
// that owns the Runner dies.
//
// The programs must exit on SIGTERM, return 200 from their readiness URL once they are serving, and
// stay in their session. The data directory must not be shared with another Runner. The caller must
// call Stop after a successful Start.
package runner
