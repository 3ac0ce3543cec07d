package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"golang.org/x/sync/errgroup"

	"github.com/holdfastdb/holdfast/tests/internal/relay"
)

// siteRoundTrip is the round trip between the primary and the standby's site, where the commands run.
const siteRoundTrip = 100 * time.Millisecond

// standbyFigures are the results that only the standby rows have.
type standbyFigures struct {
	// LagP99Ms is the p99 of the time from a revision's event on the primary to its event on the standby.
	LagP99Ms float64 `json:"lag_p99_ms,omitempty"`
	// PromoteS is the time from the start of a forced promotion to the first acknowledged write.
	PromoteS float64 `json:"promote_s,omitempty"`
	// CopierMB is the peak memory of "standby run", and CopiedMB the size of the values in its first copy.
	CopierMB float64 `json:"copier_mb,omitempty"`
	CopiedMB float64 `json:"copied_mb,omitempty"`
}

func standbyRows() []row {
	standbyRow := func(name, about string, copies int) row {
		return row{
			name: name, about: about, clients: apiServers, connections: apiServers, load: idle,
			oursOnly: true, threeOnly: true, recorded: true, onRequest: copies > 1, ownArgs: []string{compressFlag},
			steps: func(ctx context.Context, st *stage) error { return measureStandby(ctx, st, copies) },
		}
	}
	return []row{
		standbyRow("standby", "replay-latency on a primary that holds the recording, with a standby 100 ms away; "+
			"then the link goes silent, and the standby is promoted by force", 1),
		standbyRow("standby-tenfold", "the same with ten copies of the recording", 10),
	}
}

// sites is the row's system, which is the primary, and its standby.
type sites struct {
	*stage

	second *target
	link   *relay.Network
	// from holds the primary's endpoints behind the link.
	from []string
}

func measureStandby(ctx context.Context, st *stage, copies int) (err error) {
	changes, err := readRecording(st.recording)
	if err != nil {
		return err
	}
	same := row{nodes: len(st.nodes.names), ownArgs: []string{compressFlag}}
	sys, err := start(ctx, st.settings, same, st.system, io.Discard)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, sys.stop(ctx)) }()
	s := sites{stage: st, link: relay.New()}
	defer s.link.Close()
	if s.second, err = connect(ctx, sys.endpoints, 1); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, s.second.close()) }()
	s.link.Inject(relay.Fault{To: "primary", Distance: siteRoundTrip / 2})
	for _, endpoint := range st.target.endpoints {
		port, err := s.link.Listen(ctx, "primary", endpoint)
		if err != nil {
			return err
		}
		s.from = append(s.from, fmt.Sprint(host, ":", port))
	}
	if err := s.fill(ctx, withoutUnknownDeletes(changes), copies); err != nil {
		return err
	}
	running, stop := context.WithCancel(ctx)
	defer stop()
	run, output := s.command(running, "run")
	if err := run.Start(); err != nil {
		return err
	}
	err = s.followAndPromote(ctx, changes)
	used, usageErr := usageOf(run.Process.Pid)
	st.standby.CopierMB = float64(used.peakBytes) / 1e6
	stop()
	_ = run.Wait() // it ends only by that signal
	if err != nil {
		return fmt.Errorf("%w; standby run: %s", err, output)
	}
	return usageErr
}

// fill writes copies of the changes to the primary, each under keys of its own.
func (s sites) fill(ctx context.Context, changes []change, copies int) error {
	for n := range copies {
		renamed := make([]change, len(changes))
		for i, c := range changes {
			renamed[i] = change{key: keyOfCopy(c.key, n), value: c.value, deleted: c.deleted}
			s.standby.CopiedMB += float64(len(c.value)) / 1e6
		}
		if err := (replay{s.stage, replayPlan{}, renamed}).write(ctx, 0); err != nil {
			return err
		}
	}
	return nil
}

func (s sites) command(ctx context.Context, args ...string) (*exec.Cmd, *bytes.Buffer) {
	args = append(args, "--from", strings.Join(s.from, ","), "--to", strings.Join(s.second.endpoints, ","))
	cmd := exec.CommandContext(ctx, filepath.Join(s.bin, "holdfast"), append([]string{"standby"}, args...)...)
	output := &bytes.Buffer{}
	cmd.Stderr = output
	return cmd, output
}

func (s sites) followAndPromote(ctx context.Context, changes []change) error {
	for range 2 { // the first put can arrive with the snapshot, but the second shows that the standby follows
		if err := s.awaitCopied(ctx); err != nil {
			return err
		}
	}
	if err := s.measureLag(ctx, changes); err != nil {
		return err
	}
	s.link.Inject(relay.Fault{To: "primary", Mode: relay.Held})
	began := time.Now()
	promote, output := s.command(ctx, "promote", "--force", "--yes")
	if err := promote.Run(); err != nil {
		return fmt.Errorf("standby promote: %w: %s", err, output)
	}
	_, err := pb.NewKVClient(s.second.conn(0)).Put(ctx, &pb.PutRequest{Key: keyAt(0)})
	s.standby.PromoteS = time.Since(began).Seconds()
	return err
}

// awaitCopied writes to the primary, and waits until the standby has that revision.
func (s sites) awaitCopied(ctx context.Context) error {
	const copyTimeout = 10 * time.Minute
	ctx, cancel := context.WithTimeout(ctx, copyTimeout)
	defer cancel()
	put, err := pb.NewKVClient(s.target.conn(0)).Put(ctx, &pb.PutRequest{Key: keyAt(0)})
	for err == nil {
		read := &pb.RangeRequest{Key: keyAt(0), Revision: put.GetHeader().GetRevision()}
		if _, err := pb.NewKVClient(s.second.conn(0)).Range(ctx, read); err == nil {
			return nil
		}
		err = pause(ctx, siteRoundTrip)
	}
	return err
}

// measureLag replays a part of the changes, and compares when a watch at each site receives them.
func (s sites) measureLag(ctx context.Context, changes []change) error {
	plan := replayPlan{perSecond: latencyPerSecond, changesMax: latencyChanges}
	changes = plan.choose(changes)
	ctx, cancel := context.WithTimeout(ctx, waitTimeout+latencyChanges*time.Second/latencyPerSecond)
	defer cancel()
	group, ctx := errgroup.WithContext(ctx)
	var arrivals [2][]time.Time
	for i, site := range []*target{s.target, s.second} {
		stream, err := pb.NewWatchClient(site.conn(0)).Watch(ctx)
		if err == nil {
			err = createWatch(stream, &pb.WatchCreateRequest{Key: allKeys().Key, RangeEnd: allKeys().RangeEnd})
		}
		if err != nil {
			return err
		}
		group.Go(func() (err error) {
			arrivals[i], err = arrivalTimes(stream, len(changes))
			return err
		})
	}
	group.Go(func() error { return replay{s.stage, plan, changes}.measure(ctx) })
	if err := group.Wait(); err != nil {
		return err
	}
	var lags histogram
	for n := range changes {
		lags.add(max(arrivals[1][n].Sub(arrivals[0][n]), 0))
	}
	s.standby.LagP99Ms = milliseconds(lags.quantile(0.99))
	return nil
}

// arrivalTimes returns when each of the next count events arrived.
func arrivalTimes(stream pb.Watch_WatchClient, count int) (times []time.Time, _ error) {
	for len(times) < count {
		response, err := stream.Recv()
		if err != nil {
			return nil, err
		}
		for range response.GetEvents() {
			times = append(times, time.Now())
		}
	}
	return times, nil
}
