package app

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/services/config"
	"github.com/holdfastdb/holdfast/services/testutil"
	"github.com/holdfastdb/holdfast/services/testutil/hosttest"
)

// srvRecords is a DNS zone, example.test, with the SRV records of one service.
func srvRecords(service string, addresses ...string) func(context.Context, string, string, string) (string, []*net.SRV, error) {
	return func(_ context.Context, asked, proto, domain string) (_ string, records []*net.SRV, _ error) {
		if asked != service || proto != "tcp" || domain != "example.test" {
			return "", nil, errors.New("no such host")
		}
		for _, address := range addresses {
			tcp, err := net.ResolveTCPAddr("tcp", address)
			if err != nil {
				return "", nil, err
			}
			records = append(records, &net.SRV{Target: tcp.IP.String() + ".", Port: uint16(tcp.Port)})
		}
		return "", records, nil
	}
}

func TestDiscoveryThroughDNS(t *testing.T) {
	t.Parallel()
	members, listeners := readyCluster(t)
	var addresses []string
	for i, m := range members {
		addresses = append(addresses, m.address)
		require.NoError(t, listeners[i].Close())
	}
	discover := func(i int, dir string, records ...string) error {
		m := members[i]
		m.cfg = testConfig(t, dir, fmt.Sprint("--name=n", i+1), "--initial-advertise-peer-urls=http://"+m.address,
			"--discovery-srv=example.test", "--discovery-srv-name=blue")
		m.cfg.discovery.LookupSRV = srvRecords("etcd-server-blue", records...)
		return Join(t.Context(), m.cfg, Dependencies{Logger: slog.New(slog.DiscardHandler)})
	}
	require.ErrorContains(t, discover(0, t.TempDir()), "--discovery-srv found no members in example.test")
	require.ErrorContains(t, discover(0, t.TempDir(), addresses[1:]...), "none of them is --initial-advertise-peer-urls")

	for i, m := range members {
		require.NoError(t, discover(i, t.TempDir(), addresses...))
		m.start(hosttest.Listen(t, m.address))
	}
	equalHashes(t, members, put(t, members, "first"))
	awaitNames(t, members)

	require.NoError(t, members[0].stop())
	require.NoError(t, discover(0, members[0].cfg.DataDir), "a restart needs no records")
	members[0].start(hosttest.Listen(t, members[0].address))
	equalHashes(t, members, put(t, members, "second"))
}

func TestDiscoveryFlags(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		finish := func(dir string, args ...string) error {
			cfg, set := NewConfig(), config.NewSet(Program)
			cfg.DeclareMember(set)
			_, err := set.Parse(config.Source{Args: append(args, "--data-dir="+dir)})
			require.NoError(t, err)
			return cfg.Finish()
		}
		dir, v2 := t.TempDir(), "--discovery=http://127.0.0.1:1/token"
		require.ErrorContains(t, finish(dir, "--discovery-srv=example.test", "--initial-cluster=default=http://127.0.0.1:1"),
			"set only one of")
		require.ErrorContains(t, finish(dir, "--discovery-token=t"), "must be set together")
		require.ErrorContains(t, finish(dir, v2), "--discovery is refused")
		runNode(t, testConfig(t, dir)).stop()
		require.NoError(t, finish(dir, v2), "a member with data does not need it")
	})
}
