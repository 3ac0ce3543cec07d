package flags

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/tests/internal/harness"
	"github.com/holdfastdb/holdfast/tests/internal/launch"
)

// asEtcd is the program name for holdfast when it is started under the name etcd.
const asEtcd = "holdfast as etcd"

// launch starts a program, which may be asEtcd, and does not wait.
func (s *server) launch(program string, args ...string) *launch.Process {
	s.t.Helper()
	s.process = launch.Start(s.t, s.named(program, args...), timeout)
	return s.process
}

func (s *server) named(program string, args ...string) *exec.Cmd {
	if program != asEtcd {
		return s.command(program, args)
	}
	cmd := s.command("holdfast", args)
	cmd.Args[0] = "/usr/local/bin/etcd"
	return cmd
}

// serve starts a program on the server's own address, and waits until it is ready.
func (s *server) serve(program string) *launch.Process {
	s.t.Helper()
	p := s.launch(program, append(asFlags(s.urls()), "--name=m1")...)
	p.Await(s.t, "ready to serve client requests")
	return p
}

// visit runs a program, writes a key, and returns the number of writes that the store has had.
func (s *server) visit(program string) (count int64) {
	s.t.Helper()
	p := s.serve(program)
	client := harness.Login(s.t, "", "", s.clientURL())
	put, err := client.Put(s.t.Context(), "key", "")
	require.NoError(s.t, err)
	require.NoError(s.t, client.Close())
	p.Stop(s.t)
	return put.Header.GetRevision() - 1
}

func TestDataDirectoryUnderTheNameEtcd(t *testing.T) {
	t.Parallel()
	s := newServer(t)
	require.EqualValues(t, 1, s.visit(asEtcd))
	require.EqualValues(t, 2, s.visit(asEtcd))
	require.DirExists(t, filepath.Join(s.dir, "m1.etcd", "member"))
	require.NoDirExists(t, filepath.Join(s.dir, "m1.holdfast"))
}

// Holdfast 0.7 used NAME.holdfast under any name.
func TestEarlierDataDirectoryStillOpens(t *testing.T) {
	t.Parallel()
	s := newServer(t)
	require.EqualValues(t, 1, s.visit("holdfast"))
	require.NoError(t, os.Mkdir(filepath.Join(s.dir, "m1.etcd"), 0o700))
	require.EqualValues(t, 2, s.visit(asEtcd))
	require.NotContains(t, s.process.Output(), "ignoring another directory")

	require.EqualValues(t, 1, s.visit("etcd"))
	s.refusesToChoose()
	require.EqualValues(t, 3, s.visit("holdfast"))
	require.EqualValues(t, 4, s.visit(asEtcd))
	require.Regexp(t, `ignoring another directory that has data.*"path":"m1.etcd"`, s.process.Output())
}

// refusesToChoose checks that a start without --data-dir fails, because two directories have data.
func (s *server) refusesToChoose() {
	s.t.Helper()
	p := s.launch(asEtcd, append(asFlags(s.urls()), "--name=m1")...)
	require.Equal(s.t, 1, p.ExitCode(s.t))
	require.Regexp(s.t, `both m1.holdfast and m1.etcd have data.*set --data-dir`, p.Output())
}

// restore runs a program's snapshot restore on the database of a data directory.
func (s *server) restore(program, from string, flags ...string) *launch.Process {
	s.t.Helper()
	return s.launch(program, append([]string{
		"snapshot", "restore", filepath.Join(from, "member", "snap", "db"), "--skip-hash-check", "--name=m1",
		"--initial-cluster=m1=" + s.peerURL(), "--initial-advertise-peer-urls=" + s.peerURL(),
	}, flags...)...)
}

func TestRestoreDoesNotHideTheDefaultDirectory(t *testing.T) {
	t.Parallel()
	s := newServer(t)
	require.EqualValues(t, 1, s.visit(asEtcd))
	refused := s.restore("holdfast", "m1.etcd")
	require.Equal(t, 1, refused.ExitCode(t))
	require.Contains(t, refused.Output(), "m1.etcd holds a member")
	require.EqualValues(t, 2, s.visit(asEtcd))

	require.Zero(t, s.restore("holdfast", "m1.etcd", "--data-dir=m1.holdfast").ExitCode(t))
	s.refusesToChoose()
}

func TestRestoreOfEtcdutlIsNotPassedOver(t *testing.T) {
	t.Parallel()
	s := newServer(t)
	require.EqualValues(t, 1, s.visit("holdfast"))
	require.Zero(t, s.restore("etcdutl", "m1.holdfast").ExitCode(t))
	s.refusesToChoose()
}

func TestConvertedCopyOpensBesideTheDataOfEtcd(t *testing.T) {
	t.Parallel()
	s := newServer(t)
	require.EqualValues(t, 1, s.visit("etcd"))
	s.output("holdfast", "migrate", "data-dir", "--from=m1.etcd", "--data-dir=m1.holdfast")
	require.EqualValues(t, 2, s.visit(asEtcd))
	require.EqualValues(t, 3, s.visit(asEtcd))
}

func TestDataOfEtcdIsRefusedUnderItsName(t *testing.T) {
	t.Parallel()
	s := newServer(t)
	require.EqualValues(t, 1, s.visit("etcd"))
	refused := s.launch(asEtcd, append(asFlags(s.urls()), "--name=m1")...)
	require.Equal(t, 1, refused.ExitCode(t))
	advice := regexp.MustCompile(`"holdfast ([^"]+)"`).FindStringSubmatch(refused.Output())
	require.NotNil(t, advice, refused.Output())
	require.Zero(t, s.launch("holdfast", strings.Fields(advice[1])...).ExitCode(t))
	require.EqualValues(t, 2, s.visit(asEtcd))
	require.NoDirExists(t, filepath.Join(s.dir, "m1.holdfast"))
}

func (s *server) output(program string, args ...string) string {
	s.t.Helper()
	out, err := s.named(program, args...).CombinedOutput()
	require.NoError(s.t, err, "%s", out)
	return string(out)
}

func TestVersionUnderTheNameEtcd(t *testing.T) {
	t.Parallel()
	s := newServer(t)
	want := strings.Split(strings.TrimSpace(s.output("etcd", "--version")), "\n")
	got := strings.Split(s.output(asEtcd, "--version"), "\n")
	for i, line := range want {
		label, _, _ := strings.Cut(line, ": ")
		require.True(t, strings.HasPrefix(got[i], label+": "), "line %d is %q, and etcd's is %q", i, got[i], line)
	}
	require.Regexp(t, `^3\.7\.\d+$`, strings.Fields(got[0])[2])
	own, _, _ := strings.Cut(s.output("holdfast", "--version"), "\n")
	require.Regexp(t, `^holdfast Version: `, own)
	require.Contains(t, got, own)
}

// controller-runtime's envtest passes a flag only if a line of the help text begins with it.
func TestHelpListsTheFlagsThatHarnessesLookFor(t *testing.T) {
	t.Parallel()
	s := newServer(t)
	require.Regexp(t, `(?m)^\s*--unsafe-no-fsync\b`, s.output("holdfast", "--help"))
	require.Regexp(t, `(?m)^\s*--unsafe-no-fsync\b`, s.output(asEtcd, "--help"))
	require.Equal(t, s.output("holdfast", "--help-all"), s.output(asEtcd, "--help"))
}

func TestReadyLineHasTheChosenPort(t *testing.T) {
	t.Parallel()
	for _, advertised := range []string{"0", "2379"} {
		s := newServer(t)
		urls := s.urls()
		urls["listen-client-urls"], urls["advertise-client-urls"] = "http://"+s.host+":0", "http://"+s.host+":"+advertised
		s.start(asFlags(urls)...)
		s.awaitReady()
		s.await("stderr", `"status":"SERVING"`) // what Testcontainers for Node.js waits for
		var line struct{ Address string }
		require.NoError(t, json.Unmarshal([]byte(regexp.MustCompile(`.*"SERVING".*`).FindString(s.read("stderr"))), &line))
		list, err := harness.Login(t, "", "", line.Address).MemberList(t.Context())
		require.NoError(t, err)
		want := urls["advertise-client-urls"]
		if advertised == "0" {
			want = "http://" + line.Address
		}
		require.Equal(t, []string{want}, list.Members[0].GetClientURLs())
		require.Equal(t, "holdfast: ready, clients at "+want+"\n", s.read("stdout"))
	}
}

// Both programs start from one sparse file, and must derive the same member and data directory from it.
// `make test-drop-in` compares the defaults that depend on the network.
func TestSparseFilesGiveTheMemberThatEtcdGives(t *testing.T) {
	t.Parallel()
	for name, more := range map[string]string{
		"nothing else":    "",
		"a name":          "name: m1\n",
		"sample cluster":  "name: m1\ninitial-cluster: default=http://localhost:2380\n",
		"another token":   "initial-cluster-token: other\n",
		"empty templates": emptyKeys,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			describe := func(program string) string {
				s := newServer(t)
				listen := map[string]string{"listen-client-urls": s.clientURL(), "listen-peer-urls": s.peerURL()}
				p := s.launch(program, s.asFile(listen, more+"heartbeat-interval: 20\nelection-timeout: 200\n"))
				p.Await(t, "ready to serve client requests")
				var text string
				client := harness.Login(t, "", "", s.clientURL())
				harness.Await(t, func(ctx context.Context) error {
					list, err := client.MemberList(ctx)
					if err == nil {
						text = fmt.Sprint(list.Header.GetClusterId(), list.Members)
					}
					return err
				})
				stored, err := filepath.Glob(filepath.Join(s.dir, "*", "member", "snap", "db"))
				require.NoError(t, err)
				require.Len(t, stored, 1)
				return text + strings.TrimPrefix(stored[0], s.dir)
			}
			require.Equal(t, describe("etcd"), describe(asEtcd))
		})
	}
}

// emptyKeys is what a template writes for the settings that its user has left out.
const emptyKeys = `
data-dir: ''
initial-advertise-peer-urls: ''
advertise-client-urls: ''
listen-metrics-urls: ''
initial-cluster-state: ''
log-level: ''
log-format: ''
metrics: ''
`
