package undo

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/launch"
)

// keepsConfigurationInAFile is a part of TestByRevision.
func keepsConfigurationInAFile(t *testing.T, s store) {
	s.do(clientv3.OpPut("/env/db/host", "old"), clientv3.OpPut("/env/extra", "1"))
	lease := clientv3.WithLease(s.grant(900))
	s.put("/env/services/1", "up", lease)
	file := s.file("db:\n  host: new\n  port: 010\n")
	s.refuses("line 1: the value is nested; pass --flatten", "import", file, "--add-prefix=/env/")

	job := s.with("--flatten", "--add-prefix=/env/", "--delete-extra", "--exclude-leased")
	require.Equal(t, `--- /env/db/host	in the cluster
+++ /env/db/host	in the file
@@ -1 +1 @@
-old
+new
--- /env/db/port	absent in the cluster
+++ /env/db/port	in the file
@@ -0,0 +1 @@
+010
--- /env/extra	in the cluster
+++ /env/extra	absent in the file
@@ -1 +0,0 @@
-1
`, job.run(differs, "diff", "--file", file))
	require.Contains(t, job.stdout(differs, "diff", "--file", file, "-wjson"), `"then":{"value":"MQ=="},"now":null`)
	job.run(success, "import", file, "--yes")
	require.Empty(t, job.run(success, "diff", "--file", file))
	want := map[string]string{"db/host": "new", "db/port": "010", "services/1": "up"}
	require.Equal(t, want, s.under("/env/"))

	stripped := s.stdout(success, "export", "--prefix=/env/", "--strip-prefix", "--exclude-leased")
	require.Equal(t, exported("db/host: new\ndb/port: \"010\"\n"), stripped)
	s.put("/env2/db/host", "kept")
	s.run(success, "import", s.file(stripped), "--add-prefix=/env2/", "--only-missing", "--yes")
	require.Equal(t, map[string]string{"db/host": "kept", "db/port": "010"}, s.under("/env2/"))

	s.put("/env/db/host", "bad")
	s.do(clientv3.OpPut("/env/services/2", "up", lease), clientv3.OpPut("/env/services/3", "up", lease))
	s.do(clientv3.OpDelete("/env/services/1"))
	s.deletePrefix("/env/services/")
	s.put("/env/services/1", "up", lease)
	for _, s := range []store{s.with("--exclude-leased", "--dry-run"), s.with("--yes")} {
		require.Contains(t, s.run(success, "undo", "last", "--prefix=/env/"), "Passing over 4 newer changes")
	}
	require.Equal(t, want, s.under("/env/"))
	s.put("/env/services/1", "still up", lease)
	s.run(failed, "undo", "last", "--prefix=/env/", "--yes") // it does not pass over the undo
	s.deletePrefix("/env/services/")                         // so that no expiry adds a revision later
}

func TestTheJobOfTheManual(t *testing.T) {
	t.Parallel()
	page, err := os.ReadFile("../../../docs/keys-as-files.md")
	require.NoError(t, err)
	job := regexp.MustCompile("(?s)## Configuration in git\n.*?```sh\n(.*?)```").FindSubmatch(page)
	require.NotNil(t, job)

	c := framework.Standalone(t, framework.Options{})
	s := newStore(t, c)
	s.put("/production/app/db/host", "old")
	s.put("/production/app/obsolete", "1")
	s.put("/production/app/instances/1", "up", clientv3.WithLease(s.grant(900)))
	s.put("/production/apple", "1")
	run := func() string {
		var output strings.Builder
		shell := exec.Command("/bin/sh", "-c", string(job[1]))
		shell.Dir, shell.Stdout, shell.Stderr = t.TempDir(), &output, &output
		shell.Env = []string{
			"PATH=" + filepath.Dir(framework.Program(t, "holdfast")) + ":" + os.Getenv("PATH"),
			"ETCDCTL_ENDPOINTS=" + c.Endpoints()[0],
		}
		require.NoError(t, launch.Run(s.ctx(), shell), "%s", &output)
		return output.String()
	}
	require.Contains(t, run(), "-old\n+db.internal\n")
	want := map[string]string{"db/host": "db.internal", "db/pool": "10", "debug": "no"}
	require.Equal(t, want, s.under("/staging/app/"))
	want["instances/1"] = "up"
	require.Equal(t, want, s.under("/production/app/"))
	require.Contains(t, s.contents(), "/production/apple")

	applied := s.revision()
	run()
	require.Equal(t, applied, s.revision())
}
