package ctl

import (
	"context"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/holdfastdb/holdfast/cli/internal/connect"
	"github.com/holdfastdb/holdfast/services/base/clock"
	"github.com/holdfastdb/holdfast/services/config"
	"github.com/holdfastdb/holdfast/services/process/command"
)

// noteAfter is how long etcdctl runs before its endpoints are checked. Most commands have ended by then.
const noteAfter = time.Second

// noteRefused writes a line if nothing listens at any endpoint. etcdctl waits for its timeout in that case, because
// the server may be starting, and then reports only the timeout.
func noteRefused(ctx context.Context, src config.Source, stderr io.Writer) {
	if clock.Pause(ctx, noteAfter) != nil {
		return
	}
	if addresses := endpoints(src); connect.NothingListens(ctx, addresses) {
		_, _ = fmt.Fprintf(stderr, "holdfast: nothing listens at %q: start a member, or name one with --endpoints\n",
			config.Redact(strings.Join(addresses, ",")))
	}
}

// endpoints returns the addresses that etcdctl uses, or nil if its flags are invalid.
func endpoints(src config.Source) []string {
	flags := newLenientFlags()
	if flags.Parse(src.Args) != nil {
		return nil
	}
	if listed := command.Getenv(src.Env, "ETCDCTL_ENDPOINTS"); listed != "" && !flags.Changed("endpoints") {
		return strings.Split(listed, ",")
	}
	return valueOf(flags.GetStringSlice)("endpoints")
}
