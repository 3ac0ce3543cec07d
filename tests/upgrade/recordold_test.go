package upgrade

import (
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/holdfastdb/holdfast/deploy/cluster/runner"
	"github.com/holdfastdb/holdfast/tests/framework"
	"github.com/holdfastdb/holdfast/tests/internal/harness"
	"github.com/holdfastdb/holdfast/tests/internal/launch"
	"github.com/holdfastdb/holdfast/tests/internal/strict"
)

var oldPrograms = flag.String("old", "", "record archives with the programs DIR/COMMIT/holdfast")

type recorder struct {
	*testing.T
	root, program string
}

func (r recorder) build(testing.TB, string) string { return r.program }

func (r recorder) dir(name string) string {
	dir := filepath.Join(r.root, name)
	require.NoError(r, os.MkdirAll(dir, 0o700))
	return dir
}

func (r recorder) start(name string, args ...string) *framework.Cluster {
	return framework.Standalone(r.T, framework.Options{Build: r.build, Data: r.dir(name), Args: args})
}

func (r recorder) stop(c *framework.Cluster, signal syscall.Signal) {
	c.Kill(r.T, "s1", signal)
	c.Wait(r.T, "s1")
}

func (r recorder) note(name string, c *framework.Cluster, compacted int64) {
	encoded, err := json.Marshal(stored{Compacted: compacted, Killed: read(r.T, c, compacted)})
	require.NoError(r, err)
	require.NoError(r, os.WriteFile(filepath.Join(r.dir(name), "stored.json"), encoded, 0o600))
}

func (r recorder) put(c *framework.Cluster, key, value string) int64 {
	put, err := c.Client(r.T).Put(bounded(r.T), key, value)
	require.NoError(r, err)
	return put.Header.Revision
}

func TestRecordOld(t *testing.T) {
	strict.AllowReleases()
	for name, write := range map[string]func(recorder){
		"a59a066": recordFirst, "8cfe286f-import": recordImport, "159de185-members": recordMembers,
		"4f5e04ee-undo": recordUndos, "ab96be0f-level5": recordLevel5, "99730ecd-inplace": recordInPlace,
		"99730ecd-forced": recordForced, "bde1a334-forced": recordForced,
	} {
		if *oldPrograms == "" {
			return
		}
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			commit, _, _ := strings.Cut(name, "-")
			r := recorder{t, t.TempDir(), filepath.Join(*oldPrograms, commit, "holdfast")}
			write(r)
			writeArchive(t, filepath.Join("testdata", name+".zip"), r.root)
		})
	}
}

func recordFirst(r recorder) {
	t := r.T
	for name, args := range map[string][]string{
		"whole-log": nil, "cut-log": {"--snapshot-count", "10", "--snapshot-catchup-entries", "5"},
	} {
		c := r.start(name, append(args, "--strict-reconfig-check=false")...)
		client := c.Client(t)
		added, err := client.MemberAddAsLearner(bounded(t), []string{c.Reserve(t, "gone")})
		require.NoError(t, err)
		_, err = client.MemberRemove(bounded(t), added.Member.ID)
		require.NoError(t, err)
		compacted := fill(t, client)
		if args == nil {
			snapshot := filepath.Join(r.dir("snapshot"), "snapshot.db")
			require.NoError(t, os.Rename(save(t, c), snapshot))
			r.note("snapshot", c, compacted)
			r.note("restored", c, compacted)
			must(t, r.program, "snapshot", "restore", snapshot, "--name=s1", "--initial-cluster=s1="+c.PeerURL("s1"),
				"--initial-advertise-peer-urls="+c.PeerURL("s1"), "--data-dir", filepath.Join(r.dir("restored"), "s1"))
		}
		r.put(c, "last", "value")
		r.note(name, c, compacted)
		r.stop(c, syscall.SIGKILL)
	}
}

func recordImport(r recorder) {
	t := r.T
	for _, name := range []string{"following", "finished"} {
		source, c := framework.Etcd(t, framework.Options{}), r.start(name)
		compacted := fill(t, source.Client(t))
		migrate := func(command ...string) []string {
			return append(append([]string{"migrate"}, command...), "--from", source.Endpoints()[0], "--to", c.Endpoints()[0])
		}
		runUntil(t, r.program, migrate("run"), migrate("status"), `(?s)Phase: +following.*Lag: +0 revisions`)
		if name == "finished" {
			must(t, r.program, migrate("cutover", "--yes")...)
		}
		r.note(name, c, compacted)
		r.stop(c, syscall.SIGKILL)
	}
	c := r.start("indexed")
	for i := range 66 { // an index file is written from 64 MiB on
		r.put(c, fmt.Sprint("large", i), strings.Repeat("v", 1<<20))
	}
	r.stop(c, syscall.SIGTERM)
	require.FileExists(t, filepath.Join(c.Data, "s1", "member", "snap", "db.index"))
}

func recordMembers(r recorder) {
	t := r.T
	c := r.start("automatic", "--auto-membership")
	client := c.Client(t)
	compacted := fill(t, client)
	c.Reserve(t, "r1")
	c.StartNew(t, "r1", "--initial-cluster", "s1="+c.PeerURL("s1"), "--replica=true")
	var replica uint64
	require.EventuallyWithT(t, func(collect *assert.CollectT) {
		own, err := client.Status(bounded(t), c.ClientURL("r1"))
		require.NoError(collect, err)
		replica = own.Header.MemberId
	}, time.Minute, poll)
	r.note("automatic", c, compacted)
	c.Kill(t, "r1", syscall.SIGTERM)
	c.Wait(t, "r1")
	_, err := client.MemberRemove(bounded(t), replica)
	require.NoError(t, err)
	r.stop(c, syscall.SIGKILL)
	require.NoError(t, os.RemoveAll(filepath.Join(c.Data, "r1")))

	for _, name := range []string{"appended", "compacted", "defragmented", "compacted-defragmented"} {
		c := framework.Standalone(t, framework.Options{Build: framework.Released, Data: r.dir(name)})
		compacted := fill(t, c.Client(t))
		restartWith(t, c, "s1", r.build)
		if name != "defragmented" {
			r.put(c, "last", "value")
		}
		if strings.Contains(name, "compacted") {
			compacted += 30
			_, err := c.Client(t).Compact(bounded(t), compacted, clientv3.WithCompactPhysical())
			require.NoError(t, err)
		}
		if strings.Contains(name, "defragmented") {
			defragment(t, c)
		}
		r.note(name, c, compacted)
		r.stop(c, syscall.SIGTERM)
	}
}

func recordUndos(r recorder) {
	t := r.T
	for name, keys := range map[string]int{"upgraded": 300, "256-keys": 256, "300-keys": 300} {
		build := framework.Released
		if name == "upgraded" {
			build = r.build
		}
		c := framework.Standalone(t, framework.Options{Build: build, Data: r.dir(name)})
		client := c.Client(t)
		for i := range keys {
			_, err := client.Put(bounded(t), fmt.Sprintf("/app/%04d", i), fmt.Sprint(i))
			require.NoError(t, err)
		}
		_, err := client.Delete(bounded(t), "/app/", clientv3.WithPrefix())
		require.NoError(t, err)
		must(t, r.program, "undo", "last", "--yes", "--endpoints", c.Endpoints()[0])
		r.stop(c, syscall.SIGTERM)
	}
}

func recordLevel5(r recorder) {
	t := r.T
	for how, signal := range map[string]syscall.Signal{"stopped": syscall.SIGTERM, "killed": syscall.SIGKILL} {
		c := r.start("undo-" + how)
		require.EqualValues(t, 2, r.put(c, "key", "value"))
		must(t, r.program, "undo", "last", "--yes", "--endpoints", c.Endpoints()[0])
		r.stop(c, signal)

		name := "standby-" + how
		primary, standby := r.start(name+"/primary"), r.start(name)
		compacted := fill(t, primary.Client(t))
		copier := launch.Start(t, exec.Command(r.program, standbyCommand(primary, standby, "run")...), time.Minute)
		copier.Await(t, "following the source")
		awaitCopy(t, primary, standby, "first")
		awaitCopy(t, primary, standby, "second")
		harness.AwaitMetrics(t, standby, "s1", "holdfast_feature_level 5")
		copier.Kill()
		r.note(name, standby, compacted)
		r.stop(standby, signal)
		r.stop(primary, syscall.SIGTERM)
	}
}

func recordInPlace(r recorder) {
	t := r.T
	for _, name := range []string{"converted", "killed"} {
		c := framework.Etcd(t, framework.Options{Data: r.dir(name)})
		compacted := fill(t, c.Client(t))
		r.note(name, c, compacted)
		r.stop(c, syscall.SIGTERM)
		must(t, r.program, "migrate", "data-dir", "--from", filepath.Join(c.Data, "s1"), "--in-place")
		if name == "killed" {
			c.Redefine("s1", func(p *runner.Process) { p.Path = r.program })
			c.Start(t, "s1")
			r.put(c, "last", "value")
			r.note(name, c, compacted)
			r.stop(c, syscall.SIGKILL)
		}
	}
}

func recordForced(r recorder) {
	t := r.T
	c, bucket := r.start("."), r.dir("backup")
	compacted := fill(t, c.Client(t))
	runUntil(t, r.program, []string{"backup", "run", "--endpoints", c.Endpoints()[0], "--to", bucket},
		[]string{"backup", "list", "--from", bucket, "--write-out", "json"}, `"last_revision": ?61,`)
	forceNewCluster(t, c, r.build)
	r.put(c, "last", "value")
	r.note(".", c, compacted)
	r.stop(c, syscall.SIGTERM)
}
