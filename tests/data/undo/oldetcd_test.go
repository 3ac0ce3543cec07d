package undo

import (
	"flag"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/deploy/cluster/runner"
	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/harness"
)

var oldEtcd = flag.String("etcd", "", "comma-separated paths of other versions of etcd; see make test-old-etcd")

func TestOtherVersionsOfEtcd(t *testing.T) {
	if *oldEtcd == "" {
		t.Skip("make test-old-etcd runs this test")
	}
	for path := range strings.SplitSeq(*oldEtcd, ",") {
		t.Run(filepath.Base(path), func(t *testing.T) {
			c := framework.Etcd(t, framework.Options{})
			c.Kill(t, member, syscall.SIGKILL)
			require.NoError(t, os.RemoveAll(filepath.Join(c.Data, member)))
			c.Redefine(member, func(p *runner.Process) { p.Path = path })
			c.Start(t, member)
			s := newStore(t, c)
			worksByRevision(t, s, false)

			s.fill("/a/deletion/of/more/than/one/fragment/", 40_000, 1)
			s.deletePrefix("/a/")
			require.Contains(t, s.run(success, "undo", "last", "--yes"), "Changed 40,000 keys")

			described, err := s.client.Status(s.ctx(), c.Endpoints()[0])
			require.NoError(t, err)
			earlyProgress := regexp.MustCompile(`^3\.(4\.([12]?\d|30)|5\.(\d|1[012]))$`)
			if !earlyProgress.MatchString(described.Version) {
				respectsPermissions(t, c, s)
				return
			}
			s.put("/mine/a", "1")
			s.addUser()
			harness.EnableAuth(t, s.client, "secret")
			require.Contains(t, s.with("--user=app:password").run(failed, "undo", "last", "--yes"),
				"cannot prove that the history is complete")
		})
	}
}
