//go:build systemd

// Package systemd_test runs the packages in dist/ under a real systemd, in containers without a network. It runs
// the manual's own commands; see `make test-systemd`.
package systemd_test

import (
	"flag"
	"os"
	"os/exec"
	"regexp"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/services/base/version"
)

var (
	image   = flag.String("image", "", "The Docker image with systemd and Debian's etcd.")
	earlier = flag.String("earlier", "", "The .deb of release 0.9.")
)

const (
	timeout     = 3 * time.Minute
	withoutEtcd = "systemd.mask=etcd.service"
	// user answers apt's questions, and adds a setting to the file that the manual asks to edit.
	user = `apt() { command apt -y "$@"; }; editor() { echo 'quota-backend-bytes: 1000000000' >>"$1"; }; `
)

// manual returns the code blocks under a heading. The caller states their number, so that a new one cannot go untested.
func manual(t *testing.T, page, heading string, count int) (blocks []string) {
	t.Helper()
	text, err := os.ReadFile("../../../docs/" + page)
	require.NoError(t, err)
	_, section, _ := strings.Cut(string(text), "# "+heading+"\n")
	section, _, _ = strings.Cut(section, "\n##")
	for _, match := range regexp.MustCompile("(?s)```sh\n(.*?) *```").FindAllStringSubmatch(section, -1) {
		blocks = append(blocks, strings.ReplaceAll(match[1], "amd64", runtime.GOARCH))
	}
	require.Len(t, blocks, count, "%s: %s", page, heading)
	return blocks
}

// installation returns the manual's commands that install the package or the tarball, and those that follow.
func installation(t *testing.T) (deb, tarball, start string) {
	t.Helper()
	blocks := manual(t, "deployment.md", "systemd", 2)
	deb, start, _ = strings.Cut(blocks[0], "\n")
	return deb, blocks[1], start
}

func docker(t require.TestingT, args ...string) string {
	out, err := exec.Command("docker", args...).CombinedOutput()
	require.NoError(t, err, "%v\n%s", args, out)
	return strings.TrimSpace(string(out))
}

// machine is a container whose first process is systemd. Its working directory has the files of dist/.
type machine struct {
	*testing.T
	id string
}

func boot(t *testing.T, systemdArgs ...string) machine {
	t.Helper()
	script, err := os.ReadFile("testdata/boot.sh")
	require.NoError(t, err)
	// The unit's sandbox consists of mounts, which need CAP_SYS_ADMIN and which Docker's AppArmor profile denies.
	m := machine{t, docker(t, append([]string{
		"create", "--network=none", "--cgroupns=private", "--cap-add=SYS_ADMIN", "--security-opt=apparmor=unconfined",
		"--tmpfs=/run", "--stop-signal=SIGRTMIN+3", "--workdir=/srv", *image, "sh", "-c", string(script), "boot.sh",
	}, systemdArgs...)...)}
	t.Cleanup(func() {
		if t.Failed() {
			journal, _ := exec.Command("docker", "exec", m.id, "journalctl", "--lines=40").CombinedOutput()
			t.Logf("%s\n%s", docker(t, "logs", m.id), journal)
		}
		docker(t, "rm", "--force", m.id)
	})
	docker(t, "cp", "../../../dist/.", m.id+":/srv")
	docker(t, "start", m.id)
	m.await("systemctl is-system-running", "running")
	return m
}

func (m machine) shell(script string) []string {
	return []string{"exec", m.id, "timeout", "180", "bash", "-euo", "pipefail", "-c", user + script}
}

// run returns the output of a script that must succeed.
func (m machine) run(script string) string { return docker(m, m.shell(script)...) }

func (m machine) await(script, want string) {
	m.Helper()
	require.EventuallyWithT(m, func(c *assert.CollectT) {
		require.Equal(c, want, docker(c, m.shell(script)...))
	}, timeout, time.Second/2)
}

func show(property string) string { return "systemctl show holdfast --value --property " + property }

// serves checks the key with Debian's client, and writes its next value.
func (m machine) serves(value, next string) {
	m.Helper()
	const etcdctl = "etcdctl --dial-timeout=1m --command-timeout=1m "
	require.Equal(m, value, m.run(etcdctl+"get key --print-value-only"))
	m.run(etcdctl + "put key " + next)
}

// runs checks the version of Holdfast that the unit's current process has logged.
func (m machine) runs(unit, version string) {
	m.Helper()
	m.await(`journalctl _PID="$(systemctl show `+unit+` --value --property MainPID)" | `+
		`sed -nE 's/.*"starting holdfast","version":"([^"]*)".*/\1/p'`, version)
}

func TestPackage(t *testing.T) {
	m := boot(t, withoutEtcd)
	install, _, start := installation(t)
	m.run(install)
	require.Equal(t, "inactive", m.run(show("ActiveState")), "installing does not start the service")
	m.run(start)
	m.serves("", "started")

	// In a container, systemd runs a unit without its sandbox if it cannot set that up.
	process := "/proc/" + m.run(show("MainPID"))
	require.Equal(t, "holdfast", m.run("stat -c %U "+process))
	require.Contains(t, m.run("cat "+process+"/status"), "NoNewPrivs:\t1\nSeccomp:\t2\n")
	mounts := m.run("cat " + process + "/mountinfo")
	for _, want := range []string{" / / ro,", " /var/lib/holdfast rw,", "/inaccessible/dir /home "} {
		require.Contains(t, mounts, want)
	}

	m.run("systemctl stop holdfast")
	require.Equal(t, "success", m.run(show("Result")))
	m.run("systemctl start holdfast")
	m.serves("started", "0")
	for _, crash := range []struct{ signal, before, after string }{{"KILL", "0", "1"}, {"QUIT", "1", "2"}} {
		m.run("systemctl kill --signal " + crash.signal + " holdfast")
		m.await(show("NRestarts")+"; "+show("SubState"), crash.after+"\nrunning")
		m.serves(crash.before, crash.after)
	}
	docker(t, "restart", m.id)
	m.await(show("SubState"), "running")
	m.serves("2", "rebooted")

	m.run("apt purge holdfast; test ! -L /etc/systemd/system/multi-user.target.wants/holdfast.service")
	require.Equal(t, "inactive", m.run(show("ActiveState")))
	m.run(install + "\n" + start)
	m.serves("rebooted", "reinstalled")

	m.run("systemctl stop holdfast; shred /var/lib/holdfast/member/snap/db; systemctl start --no-block holdfast")
	m.await(show("SubState")+"; "+show("ExecMainStatus")+"; "+show("NRestarts"), "failed\n2\n0")
}

func TestTarball(t *testing.T) {
	m := boot(t, withoutEtcd)
	_, install, start := installation(t)
	m.run(install + start)
	m.runs("holdfast", version.Holdfast)
	m.serves("", "started")
}

func TestUpgradeAndRollback(t *testing.T) {
	m := boot(t, withoutEtcd)
	install, _, start := installation(t)
	docker(t, "cp", *earlier, m.id+":/srv/earlier.deb")
	const installEarlier, earlierVersion = "apt install --allow-downgrades ./earlier.deb", "0.10.0-dev"
	m.run(installEarlier + "\n" + start)
	m.serves("", earlierVersion)
	const state = "systemctl show holdfast --property MainPID,UnitFileState,NeedDaemonReload; cat /etc/holdfast/*"
	for _, step := range []struct{ install, from, to string }{
		{install, earlierVersion, version.Holdfast}, {installEarlier, version.Holdfast, earlierVersion},
	} {
		before := m.run(state)
		m.run(step.install)
		require.Equal(t, before, m.run(state), "the process and the edited configuration stay")
		m.runs("holdfast", step.from)
		m.run("systemctl restart holdfast")
		m.runs("holdfast", step.to)
		m.serves(step.from, step.to)
	}
}

// withEtcd returns a machine on which Debian's etcd has a key and Holdfast is installed.
func withEtcd(t *testing.T) machine {
	t.Helper()
	m := boot(t)
	m.serves("", "etcd")
	install, _, _ := installation(t)
	m.run(install)
	return m
}

func TestReplaceDebiansEtcd(t *testing.T) {
	m := withEtcd(t)
	const members = "etcdctl member list | cut -d, -f1"
	before := m.run(members)
	m.run(manual(t, "migration.md", "Debian's etcd-server", 1)[0])
	m.runs("holdfast", version.Holdfast)
	m.serves("etcd", "holdfast")
	require.Equal(t, before, m.run(members))

	m.run("apt purge etcd-server; test ! -e /var/lib/etcd")
	docker(t, "restart", m.id)
	m.await(show("SubState"), "running")
	m.serves("holdfast", "rebooted")
}

func TestKeepTheUnitOfDebiansEtcd(t *testing.T) {
	m := withEtcd(t)
	blocks := manual(t, "migration.md", "Convert a data directory", 2)
	inDebian := strings.NewReplacer("/var/lib/etcd", "/var/lib/etcd/default").Replace
	m.run("systemctl stop etcd\n" + inDebian(blocks[0]))
	require.Contains(t, m.run("systemctl start etcd || echo refused"), "refused")

	const unit = "/etc/systemd/system/etcd.service"
	m.run("sed s,/usr/bin/etcd,/usr/bin/holdfast, /lib/systemd/system/etcd.service >" + unit)
	m.run("systemctl daemon-reload; systemctl start etcd")
	m.runs("etcd", version.Holdfast)
	m.serves("etcd", "holdfast")

	m.run("systemctl stop etcd\n" + inDebian(blocks[1]))
	m.run("rm " + unit + "; systemctl daemon-reload; systemctl start etcd")
	m.serves("etcd", "undone")
}
