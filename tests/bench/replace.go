package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

const (
	replacePutsPerSecond = 500
	// replaceRest lets the members flush their data, and exceeds the time for which etcd wants them connected
	// before it changes the member list.
	replaceRest = 6 * time.Second
)

// replaceRows returns the rows that wipe a follower and measure until it votes again.
func replaceRows() []row {
	quiet := row{
		name: "replace-idle", about: "a wiped follower of a database of -replace-gb, with values like Kubernetes objects, becomes a voter again; " +
			"runs only if -row names it",
		clients: 20, connections: largeWriters, place: besideAMember, load: idle, steps: replaceWiped, threeOnly: true, onRequest: true,
		args: largeRow().args, ownArgs: []string{"--auto-membership"},
	}
	loaded := quiet
	loaded.name, loaded.about = "replace-put", "the same under 500 puts per second, none of which may fail"
	loaded.load = func(ctx context.Context, t *target, clients int, m *meter) error {
		select {
		case <-m.started: // the database is full
			return steadyLoop(replacePutsPerSecond, putAnyKey)(ctx, t, clients, m)
		case <-ctx.Done():
			return nil
		}
	}
	loaded.starts = true
	return []row{quiet, loaded}
}

// podLike returns a value with the field names that all pods share, and IDs, digests and times of its own.
func podLike(random *rand.Rand) []byte {
	id := func() string { return fmt.Sprintf("%016x%016x", random.Uint64(), random.Uint64()) }
	v := fmt.Appendf(nil, `{"kind":"Pod","apiVersion":"v1","metadata":{"name":"web-%.10s","namespace":"team-%d","uid":"%s"},"containers":[`,
		id(), random.IntN(200), id())
	for len(v) < largeValueBytes {
		v = fmt.Appendf(v, `{"name":"app-%d","image":"registry.example/app@sha256:%s%s","containerID":"containerd://%s%s",`+
			`"resources":{"limits":{"cpu":"%dm","memory":"%dMi"}},"terminationMessagePath":"/dev/termination-log","imagePullPolicy":"IfNotPresent",`+
			`"volumeMounts":[{"name":"kube-api-access-%.5s","readOnly":true,"mountPath":"/var/run/secrets/kubernetes.io/serviceaccount"}],`+
			`"fieldsV1":{"f:image":{},"f:imagePullPolicy":{},"f:name":{},"f:resources":{".":{},"f:limits":{".":{},"f:cpu":{},"f:memory":{}}}},`+
			`"state":{"running":{"startedAt":"%s"}},"ready":true,"restartCount":%d},`,
			random.IntN(1000), id(), id(), id(), id(), random.IntN(4000), random.IntN(8192), id(),
			time.Unix(1.7e9+random.Int64N(1e8), 0).UTC().Format(time.RFC3339), random.IntN(5))
	}
	return v[:largeValueBytes]
}

func replaceWiped(ctx context.Context, st *stage) error {
	l := largeRun{stage: st, keys: int(st.replaceGB * 1e9 / largeStoredBytes)}
	if err := l.fill(ctx); err != nil {
		return fmt.Errorf("fill: %w", err)
	}
	if err := l.outrunLog(ctx); err != nil {
		return err
	}
	if st.meter.started != nil {
		st.meter.start()
	}
	if err := pause(ctx, replaceRest); err != nil {
		return err
	}
	old, err := st.nodes.ask(ctx, st.away)
	if err != nil {
		return err
	}
	if old.GetLeader() == old.GetHeader().GetMemberId() {
		return fmt.Errorf("%s, which is to be wiped as a follower, has become the leader", st.away)
	}
	if err := errors.Join(st.nodes.kill(ctx, st.away), st.nodes.reset(st.away), st.open()); err != nil {
		return err
	}
	began := time.Now()
	if err := l.rejoin(ctx, old); err != nil {
		return fmt.Errorf("replace %s: %w", st.away, err)
	}
	st.large.DatabaseGB, st.large.ReplaceS = float64(old.GetDbSize())/1e9, time.Since(began).Seconds()
	if st.meter.started == nil { // without a load, the replacement is the row's one operation
		st.meter.record(time.Since(began))
	}
	return st.shut()
}

// outrunLog writes more entries than a log retains, so that even a small database is sent as a snapshot.
func (l largeRun) outrunLog(ctx context.Context) (err error) {
	put := putAnyKey(l.target.conn(0), rand.New(rand.NewPCG(3, 0)))
	for i := 0; i < missedEntries && err == nil; i++ {
		err = put(ctx)
	}
	return err
}

// rejoin starts the wiped member and waits until it is a voter with the data. For etcd it makes an operator's calls.
func (l largeRun) rejoin(ctx context.Context, old *pb.StatusResponse) error {
	if l.system == etcd {
		if err := l.addAgain(ctx, old.GetHeader().GetMemberId(), true); err != nil {
			return err
		}
	}
	started := make(chan error, 1)
	go func() { started <- l.nodes.start(ctx, l.away) }()
	cluster := pb.NewClusterClient(l.admin(l.nodes.but(l.away)[0]))
	err := awaitFor(ctx, largeTimeout, func() error {
		l.admin(l.away).ResetConnectBackoff()
		status, err := l.nodes.ask(ctx, l.away)
		switch {
		case err != nil:
			return err
		case status.GetRaftAppliedIndex() <= old.GetRaftAppliedIndex():
			return errors.New("it has not caught up")
		case !status.GetIsLearner():
			return nil
		case l.system == etcd:
			_, err = cluster.MemberPromote(ctx, &pb.MemberPromoteRequest{ID: status.GetHeader().GetMemberId()})
		}
		return errors.Join(errors.New("it is a learner"), err)
	})
	return errors.Join(err, <-started)
}
