// Command certs writes development CAs and certificates for a local cluster, Compose and
// Kubernetes. It implements `make certs`.
//
// Each service gets a directory with exactly the files that it needs, to be mounted into its
// container or stored as one Kubernetes Secret. A second run keeps the CAs and renews the
// certificates, so running processes accept the new ones.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"regexp"
	"strings"

	"github.com/spf13/pflag"

	"github.com/holdfastdb/holdfast/services/base/failure"
	"github.com/holdfastdb/holdfast/services/process/command"
)

func main() {
	os.Exit(command.Main("certs", os.Stderr, func(context.Context) error { return run(os.Args[1:], os.Stdout) }))
}

func run(args []string, stdout io.Writer) error {
	flags := pflag.NewFlagSet("certs", pflag.ContinueOnError)
	flags.SetOutput(stdout)
	dir := flags.String("dir", "certs", "Directory to write to. Only its owner may have access.")
	hosts := flags.StringSlice("host", nil, "Further host names and IP addresses for the servers' certificates.")
	users := flags.StringSlice("user", nil, "Users besides root that get a client certificate, each in the directory user-NAME.")
	var k release
	flags.StringVar(&k.name, "release", "", "Name of the Helm release that the certificates are for. Default: the names in deploy/kubernetes.")
	flags.StringVar(&k.namespace, "namespace", "holdfast", "Kubernetes namespace that the certificates are for.")
	switch err := flags.Parse(args); {
	case errors.Is(err, pflag.ErrHelp):
		return nil
	case err != nil:
		return failure.New(failure.Config, err.Error())
	case flags.NArg() > 0:
		return failure.New(failure.Config, fmt.Sprintf("unexpected argument %q: see --help", flags.Arg(0)))
	}
	for _, name := range *users {
		if name == "" || strings.ContainsAny(name, `/\`) {
			return failure.New(failure.Config, fmt.Sprintf("--user %q must not be empty or contain a slash", name))
		}
	}
	if label := regexp.MustCompile(`^[a-z0-9]([-a-z0-9]*[a-z0-9])?$`); !label.MatchString(k.namespace) || !label.MatchString(k.prefixed("nats")) {
		return failure.New(failure.Config, fmt.Sprintf("--release %q and --namespace %q must consist of lower-case letters, digits and hyphens", k.name, k.namespace))
	}
	if err := write(*dir, plan(*hosts, *users, k)); err != nil {
		return err
	}
	fmt.Fprintf(stdout, "Wrote development certificates to %s. They are valid for one year.\n", *dir)
	return nil
}
