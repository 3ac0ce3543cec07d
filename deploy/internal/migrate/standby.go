package migrate

import (
	"cmp"
	"context"
	"errors"
	"net/http"

	"github.com/spf13/pflag"

	migrationv1 "github.com/holdfastdb/holdfast/proto/holdfast/migration/v1"
	"github.com/holdfastdb/holdfast/services/config"
	"github.com/holdfastdb/holdfast/services/grpcserver"
	"github.com/holdfastdb/holdfast/services/lifecycle"
	"github.com/holdfastdb/holdfast/services/network"
	"github.com/holdfastdb/holdfast/services/process"
	"github.com/holdfastdb/holdfast/services/telemetry"
)

const (
	bumpDefault        = 1_000_000_000
	atomicBytesDefault = 64 << 20
	// atomicBytesMax keeps a message within the target's 4,096 parts, which are half full on average at worst.
	atomicBytesMax = 384 << 20
)

var errOldStandby = errors.New("--to runs a release that cannot be a standby: upgrade all of its members")

// standbySite implements the commands of "holdfast standby" on top of those of a migration.
type standbySite struct{ *migrator }

func onStandby(run func(standbySite, context.Context) error) func(*migrator, context.Context) error {
	return func(m *migrator, ctx context.Context) error { return run(standbySite{m}, ctx) }
}

// Standby returns the command "holdfast standby".
func Standby() process.Command {
	group := process.Command{Use: "standby", Summary: "Keep a second cluster up to date, and make it the primary."}
	for _, c := range []command{{
		name: "run", summary: "Copy the primary into an empty cluster, and keep that standby up to date.",
		help: "The standby serves reads and watches, and refuses writes. The command can be stopped and run again,\n" +
			"and a second copy waits until the first stops. After a promotion it keeps the old primary fenced.",
		flags: func(f *pflag.FlagSet, o *options) {
			declareCopying(f, o)
			o.metricsURLs = config.NewURLs(config.Listen)
			f.Var(o.metricsURLs, "listen-metrics-urls",
				"http or unix URLs to serve this process's /metrics on. The standby's members report the lag.")
		},
		run: onStandby(standbySite.runStandby),
	}, {
		name: "promote", summary: "Make the standby the primary.",
		help: "If the primary answers, it is fenced first, and nothing is lost. Otherwise the command needs --force,\n" +
			"and both sites accept writes until the old primary can be reached and fenced.",
		flags: func(f *pflag.FlagSet, o *options) {
			declareCutover(f, o)
			f.BoolVar(&o.force, "force", false,
				"Promote even if the primary does not answer, and lose its last writes. Without --from, do not ask it.")
			f.Int64Var(&o.bump, "bump-revision", o.bump, "Number of revisions that a forced promotion skips.")
		},
		run: onStandby(standbySite.promote),
	}, {
		name: "lost", summary: "List the writes that only the old primary has after a forced promotion.",
		help: "Give it the --from and --to of the promotion. It changes nothing.",
		flags: func(f *pflag.FlagSet, o *options) {
			declareTempDir(f, o)
			declareFormat(f, o)
		},
		run: onStandby(standbySite.lost),
	}} {
		c.standby = true
		group.Commands = append(group.Commands, c.command())
	}
	return group
}

// runStandby is "standby run".
func (s standbySite) runStandby(ctx context.Context) (err error) {
	listening := network.New(s.log)
	defer func() { err = errors.Join(err, listening.Close()) }()
	listeners, err := listening.ListenMetrics(ctx, s.metricsURLs)
	if err != nil {
		return err
	}
	if len(listeners) == 0 {
		return s.followPrimary(ctx)
	}
	mux := http.NewServeMux()
	mux.Handle("GET /metrics", telemetry.MetricsHandler(telemetry.NewRegistry("standby")))
	metrics := listening.Serve(grpcserver.Config{Logger: s.log, HTTP: mux}, listeners...).Part("metrics")
	return lifecycle.NewGroup(s.log, 0, metrics, lifecycle.Part{Name: "standby", Run: s.followPrimary}).Run(ctx)
}

// followPrimary copies the primary until the standby is promoted, and then keeps it fenced. Once the copy has
// begun, it waits for either side without limit.
func (s standbySite) followPrimary(ctx context.Context) error {
	for first := true; ; first = false {
		target, err := s.target.status(ctx)
		if err == nil && first && target.GetState() != nil {
			err = s.checkFlags(ctx, target.GetState())
		}
		switch {
		case err != nil:
		case target.GetNowUnixMs() == 0:
			err = errOldStandby
		case target.GetState().GetFinished() != nil:
			err = s.guard(ctx, target)
		default:
			err = s.claimAndCopy(ctx, target)
		}
		if !errors.Is(err, errDisplaced) {
			return s.ended(ctx, err)
		}
	}
}

// checkFlags returns an error if the source answers, and is not the cluster that the import in state copies.
func (s standbySite) checkFlags(ctx context.Context, state *migrationv1.State) error {
	source, err := s.probe(ctx)
	if err == nil {
		err = s.checkDirection(ctx)
	}
	if errors.Is(err, errSilent) {
		return nil
	}
	s.warnAboutQuota(ctx)
	return cmp.Or(err, checkSource(source, state))
}
