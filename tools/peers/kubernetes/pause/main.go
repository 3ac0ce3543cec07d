// Command pause holds the namespaces of a pod until it gets a signal.
package main

import (
	"os"
	"os/signal"
	"slices"
	"syscall"
)

func main() {
	// kubeadm checks a cluster's health with a Job that runs `pause -v`.
	if slices.Contains(os.Args, "-v") {
		return
	}
	stop := make(chan os.Signal, 1)
	signal.Notify(stop, os.Interrupt, syscall.SIGTERM)
	<-stop
}
