package dropin

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

var (
	ours    = flag.String("image", "", "Holdfast's etcd image")
	control = flag.String("control", "", "an image of real etcd")
	earlier = flag.String("earlier", "", "the latest release in an image whose working directory is /, as in 0.7")
)

const (
	timeout = 90 * time.Second
	poll    = 200 * time.Millisecond
)

// bothImages runs a test with real etcd and with Holdfast.
func bothImages(t *testing.T, test func(t *testing.T, image string)) {
	t.Helper()
	t.Run("etcd", func(t *testing.T) { test(t, *control) })
	t.Run("holdfast", func(t *testing.T) { test(t, *ours) })
}

func tryDocker(ctx context.Context, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	output, err := exec.CommandContext(ctx, "docker", args...).CombinedOutput()
	return strings.TrimSpace(string(output)), err
}

// docker also works while a test is cleaned up.
func docker(t *testing.T, args ...string) string {
	t.Helper()
	output, err := tryDocker(context.WithoutCancel(t.Context()), args...)
	require.NoError(t, err, "docker %s: %s", strings.Join(args, " "), output)
	return output
}

// setUp is what a Compose file or a `docker run` line says, without the image. In its texts, $NAME stands for the
// member's host name, $VOLUME for its named volume, and $FILE for a file with the content config.
type setUp struct {
	options, command, config string
	// members are the host names. The default is one member, etcd.
	members []string
	// endpoint is the client URL, if it is not http://$NAME:2379.
	endpoint string
}

// project is a network with the containers and volumes of one set-up.
type project struct {
	t  *testing.T
	id string
	setUp
}

var projects atomic.Int32

func newProject(t *testing.T, s setUp) *project {
	t.Helper()
	if *ours == "" {
		t.Skip("needs the images that `make test-drop-in` builds")
	}
	if s.members == nil {
		s.members = []string{"etcd"}
	}
	p := &project{t: t, id: fmt.Sprintf("holdfast-drop-in-%d-%d", os.Getpid(), projects.Add(1)), setUp: s}
	docker(t, "network", "create", p.id)
	t.Cleanup(func() {
		for _, name := range p.members {
			if logs, _ := tryDocker(context.WithoutCancel(t.Context()), "logs", p.container(name)); t.Failed() {
				t.Log(logs)
			}
		}
		label := "--filter=label=" + p.id
		if containers := strings.Fields(docker(t, "ps", "--all", "--quiet", label)); len(containers) > 0 {
			docker(t, append([]string{"rm", "--force", "--volumes"}, containers...)...)
		}
		for _, name := range p.members {
			docker(t, "volume", "rm", "--force", p.container(name))
		}
		docker(t, "network", "rm", p.id)
	})
	return p
}

// container returns the name of a member's container and of its volume.
func (p *project) container(member string) string { return p.id + "-" + member }

func (p *project) expand(text, member string) string {
	var file string
	if strings.Contains(text, "$FILE") {
		file = filepath.Join(p.t.TempDir(), "etcd.yml")
		require.NoError(p.t, os.WriteFile(file, []byte(p.expand(p.config, member)), 0o644))
	}
	return strings.NewReplacer("$NAME", member, "$VOLUME", p.container(member), "$FILE", file).Replace(text)
}

// runArgs returns the arguments of `docker run` for a member's options, with another image and command.
func (p *project) runArgs(member, image, command string, more ...string) []string {
	return slices.Concat([]string{"run", "--label", p.id, "--network", p.id}, more,
		strings.Fields(p.expand(p.options, member)), []string{image}, strings.Fields(p.expand(command, member)))
}

// launch creates the containers, and does not wait.
func (p *project) launch(image string) {
	p.t.Helper()
	for _, name := range p.members {
		docker(p.t, p.runArgs(name, image, p.command, "--detach", "--name", p.container(name), "--network-alias", name)...)
	}
}

// up creates the containers, and waits until each passes the usual health check.
func (p *project) up(image string) {
	p.t.Helper()
	p.launch(image)
	for _, name := range p.members {
		require.EventuallyWithT(p.t, func(ct *assert.CollectT) {
			output, err := tryDocker(p.t.Context(), "exec", p.container(name), "etcdctl", "endpoint", "health")
			require.NoError(ct, err, output)
		}, timeout, poll)
	}
}

// down stops and removes the containers, as `docker compose down` does.
func (p *project) down() {
	p.t.Helper()
	var containers []string
	for _, name := range p.members {
		containers = append(containers, p.container(name))
	}
	docker(p.t, append([]string{"stop"}, containers...)...)
	docker(p.t, append([]string{"rm", "--volumes"}, containers...)...)
}

// client runs etcdctl in another container of the network.
func (p *project) client(args ...string) string {
	p.t.Helper()
	endpoint := p.endpoint
	if endpoint == "" {
		endpoint = "http://$NAME:2379"
	}
	endpoint = "--endpoints=" + p.expand(endpoint, p.members[0])
	run := []string{"run", "--rm", "--label", p.id, "--network", p.id, *control}
	return docker(p.t, slices.Concat(run, []string{"etcdctl", "--command-timeout=30s", endpoint}, args)...)
}

// inside runs a command in the first member's container.
func (p *project) inside(command string) string {
	p.t.Helper()
	return docker(p.t, append([]string{"exec", p.container(p.members[0])}, strings.Fields(command)...)...)
}

// address returns the first member's IP address.
func (p *project) address() string {
	p.t.Helper()
	const format = "--format={{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}"
	return docker(p.t, "inspect", format, p.container(p.members[0]))
}

// takeAddress starts a container that takes the first free address, so that the next member gets another one.
func (p *project) takeAddress() {
	p.t.Helper()
	docker(p.t, "run", "--detach", "--label", p.id, "--network", p.id, *control)
}

func (p *project) write() {
	p.t.Helper()
	require.Equal(p.t, "OK", p.client("put", "greeting", "hello"))
}

func (p *project) read() {
	p.t.Helper()
	require.Equal(p.t, "hello", p.client("get", "greeting", "--print-value-only"))
}
