package connect

import (
	"github.com/spf13/pflag"

	"github.com/holdfastdb/holdfast/services/config"
	"github.com/holdfastdb/holdfast/services/process/command"
)

// Format is the --write-out of a command that prints JSON or one other format.
type Format struct{ choice *config.Choice }

// DeclareFormat declares --write-out, whose default is the other format. ETCDCTL_WRITE_OUT does not apply to it,
// because a script that sets that variable for etcdctl may read the default format.
func DeclareFormat(f *pflag.FlagSet, other, usage string) *Format {
	format := &Format{config.NewChoice(other, "json")}
	f.VarP(format.choice, "write-out", "w", usage)
	command.IgnoresEtcdctlFormat(f)
	return format
}

// IsJSON reports whether the user has asked for JSON.
func (f *Format) IsJSON() bool { return f.choice.String() == "json" }
