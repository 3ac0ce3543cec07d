package ctl

import (
	"context"
	"errors"
	"os"
	"slices"
	"strings"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/holdfastdb/holdfast/cli/internal/connect"
	"github.com/holdfastdb/holdfast/services/base/failure"
	"github.com/holdfastdb/holdfast/services/config"
	"github.com/holdfastdb/holdfast/services/process/command"
)

// usePasswordFile replaces --password-file, which etcdctl lacks, with --password. The new argument exists only in this
// process's memory, whereas a variable would reach the commands that "lock" and "watch" run.
func usePasswordFile(ctx context.Context, src config.Source, file string) (config.Source, error) {
	args := withoutPasswordFile(src.Args)
	src.Args = args
	if file == "" {
		return src, nil
	}
	f := newLenientFlags()
	if f.Parse(args) != nil {
		return src, nil //nolint:nilerr // etcdctl prints its help, or reports the invalid flag
	}
	hasUser := f.Changed("user") || command.Getenv(src.Env, "ETCDCTL_USER") != ""
	if !hasUser || f.Changed("password") {
		return src, command.BadInput("--password-file needs --user and excludes --password")
	}
	passwords, err := connect.ReadPassword(file)
	switch {
	case err != nil:
		return src, failure.Wrap(failure.Config, "cannot read --password-file", err)
	case passwords[0] == "": // etcdctl would ask for one
		return src, failure.New(failure.Config, "the password file "+file+" is empty")
	}
	// etcdctl refuses a variable beside its flag.
	src.Env = slices.DeleteFunc(slices.Clone(src.Env), func(entry string) bool {
		return strings.HasPrefix(entry, "ETCDCTL_PASSWORD=")
	})
	src.Args = slices.Concat([]string{"--password=" + passwords[0]}, args)
	if len(passwords) > 1 && refusesLogin(ctx, src) {
		src.Args[0] = "--password=" + passwords[1]
	}
	return src, os.Unsetenv("ETCDCTL_PASSWORD")
}

// withoutPasswordFile returns the arguments other than --password-file and its value.
func withoutPasswordFile(args []string) (rest []string) {
	for i := 0; i < len(args); i++ {
		switch name, _, hasValue := strings.Cut(args[i], "="); {
		case args[i] == "--":
			return append(rest, args[i:]...)
		case name == "--password-file" && hasValue:
		case name == "--password-file" && i+1 < len(args):
			i++
		default:
			rest = append(rest, args[i])
		}
	}
	return rest
}

// refusesLogin reports whether the cluster rejects the password. It ignores other errors, which etcdctl meets too.
func refusesLogin(ctx context.Context, src config.Source) bool {
	var c connection
	logIn := func(context.Context, *clientv3.Client) error { return nil }
	return c.parse(newLenientFlags(), src) && errors.Is(c.call(ctx, c.client.Endpoints, logIn), rpctypes.ErrAuthFailed)
}
