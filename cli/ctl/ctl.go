// Package ctl has the subcommand ctl of holdfast. It is not part of package cli, because etcdctl
// reads the arguments of the process and exits it.
package ctl

import (
	"github.com/holdfastdb/holdfast/cli/internal/ctl"
	"github.com/holdfastdb/holdfast/services/process/command"
)

// Command returns the subcommand. Like etcdctl, it exits the process when it fails.
func Command() command.Command { return ctl.Command() }
