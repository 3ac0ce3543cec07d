package compose

import (
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
)

const updateTimeout = 10 * time.Minute

// TestUpdate runs `make compose-update` under clients: with a broken member, with a broken proxy, and then to its end.
func TestUpdate(t *testing.T) {
	e := newEngine(t)
	defer e.down(t)
	require.ErrorContains(t, e.update(t), "found no running system")
	if !*jaegerFlag { // the services would warn that it is missing
		e.env = append(e.env, "HOLDFAST_OTLP_ENDPOINT=")
	}
	e.up(t, scales{"watch-hub": 2})
	e.healthy(t, e.containers(t, "haproxy")[0]) // until then, the backup would rightly warn that it cannot connect
	e.upAlone(t, "--no-recreate", "backup")
	for _, service := range append(updatedServices(), "backup") {
		e.healthy(t, e.containers(t, service)[0])
	}
	log := e.must(t, slices.Concat(e.compose, []string{"logs", "--no-color"})...)
	for _, line := range warning.FindAllString(log, -1) {
		assert.Regexp(t, "slowlog|slow |process was paused", line, "a clean start may only warn of a busy machine")
	}
	h := startHolders(t, e.dialer(t))
	defer h.stop()

	e.forgetImageIDs(t)
	lock := e.project + "-update-lock"
	e.must(t, "docker", "create", "--name", lock, "holdfast/proxy:test")
	err := e.update(t)
	e.must(t, "docker", "rm", lock)
	require.ErrorContains(t, err, "another update is running")

	for _, c := range []struct{ broken, untouched string }{{"consensus-1", "consensus-2"}, {"proxy", "proxy"}} {
		before := e.containers(t, c.untouched)
		err := e.update(t, "COMPOSE_FILE=docker-compose.yml:"+overrideFile(t, c.broken, "command: [--no-such-flag]"))
		require.ErrorContains(t, err, "the new container of "+c.broken+" is not healthy")
		require.ErrorContains(t, err, "unknown flag: --no-such-flag")
		require.Equal(t, before, e.containers(t, c.untouched))
		h.intact(t, "after an update with a broken "+c.broken)
	}
	e.replacesAll(t, h, append(updatedServices(), "backup"))
}

// TestSecureUpdate spreads the streams of docker-compose.secure.yml, and updates it without naming that file.
func TestSecureUpdate(t *testing.T) {
	e := newEngine(t)
	dir := filepath.Join(t.TempDir(), "certs")
	defer e.down(t)
	e.upSecure(t, dir, 1)
	h := startHolders(t, func() *clientv3.Client { return e.dialTLS(t, clientFiles(dir, "root")) })
	defer h.stop()
	e.streamsSpread(t, h)
	e.env = nil // the update must remember the directory of the certificates
	e.replacesAll(t, h, updatedServices())
}

// The test starts a checkout of the release, changes it to this version under umask 027, and updates it.
func TestUpdateFromTheLatestRelease(t *testing.T) {
	tag := "test-released-" + framework.ReleasedCommit()
	e := newEngine(t)
	current := e.root
	e.root = t.TempDir()
	e.timeout = updateTimeout
	e.env = []string{"HOLDFAST_TAG=" + tag, "HOLDFAST_OTLP_ENDPOINT="}
	e.must(t, "cp", "-R", filepath.Dir(framework.Released(t, "proxy"))+"/src/.", ".")
	e.must(t, "make", "--eval", "others: ; $(THIRD_PARTY_IMAGES) nats haproxy", "images", "others",
		"VERSION="+tag, "HOLDFAST_TAG="+tag)
	defer e.down(t)
	e.up(t, scales{"proxy": 2})
	for _, service := range append(updatedServices(), "haproxy") {
		e.healthy(t, e.containers(t, service)[0])
	}
	h := startHolders(t, e.dialer(t))
	defer h.stop()

	e.must(t, "rm", "-r", "deploy")
	e.must(t, "cp", "-R", current+"/deploy", current+"/docker-compose.yml", current+"/Makefile", current+"/tools",
		current+"/.dockerignore", ".")
	e.must(t, "chmod", "-R", "o-rwx", "deploy")
	// As after a rebuild, the tag now names this version's programs, but still the release's HAProxy and NATS.
	for _, program := range []string{"consensus-node", "watch-hub", "lease-service", "proxy", "holdfast"} {
		e.must(t, "docker", "tag", "holdfast/"+program+":test", "holdfast/"+program+":"+tag)
	}
	e.forgetImageIDs(t)
	ports := e.ports
	e.ports = nil // the update must keep the published ports
	e.env = []string{"HOLDFAST_TAG=" + tag}
	require.NoError(t, e.update(t))
	e.ports = ports
	h.intact(t, "after the update")
	refusalHasItsError(t, h.clients[0])

	balancer := e.containers(t, "haproxy")
	e.must(t, "sh", "-c", "echo mistake >>deploy/haproxy/haproxy.cfg")
	require.ErrorContains(t, e.update(t), "unknown keyword 'mistake'")
	require.Equal(t, balancer, e.containers(t, "haproxy"))
	h.intact(t, "after an update with a broken configuration")
	e.console(t)

	// A later `up` without --build finds a valid configuration in each image.
	e.upAlone(t, "--force-recreate", "haproxy", "nats")
	e.healthy(t, e.containers(t, "haproxy")[0])
	e.healthy(t, e.containers(t, "nats")[0])

	e.must(t, "sed", "-i.old", "s/^mistake$/    http-request return status 418 if { path_beg \\/edited }/",
		"deploy/haproxy/haproxy.cfg")
	require.NoError(t, e.update(t))
	code, _ := framework.Get(t, "http://"+e.address("HOLDFAST_BALANCER_PORT")+"/edited")
	require.Equal(t, http.StatusTeapot, code, "the balancer runs the edited configuration")
}

// forgetImageIDs makes the docker of scripts refuse image IDs. The containerd image store does that with the ID of a
// running container's image, once a rebuild has taken the image's name.
func (e *engine) forgetImageIDs(t *testing.T) {
	t.Helper()
	docker, err := exec.LookPath("docker")
	require.NoError(t, err)
	script := fmt.Sprintf(`#!/bin/sh
case "$*" in *sha256:*) echo 'Error response from daemon: No such image' >&2; exit 1 ;; esac
exec '%s' "$@"
`, docker)
	require.NoError(t, os.WriteFile(filepath.Join(e.path, "docker"), []byte(script), 0o700))
}

// warning matches the warnings of Holdfast and NATS. HAProxy prints one for each proxy that it finds.
var warning = regexp.MustCompile(`(?m)^.*("level":"(warn|error)"|\[(WRN|ERR)\]).*$`)

func updatedServices() []string {
	return []string{"consensus-1", "consensus-2", "consensus-3", "watch-hub", "lease-service", "proxy"}
}

func (e *engine) update(t *testing.T, variables ...string) error {
	t.Helper()
	e.timeout = updateTimeout
	_, err := e.run(t.Context(), append([]string{"make", "compose-update", "BUILD=none"}, variables...)...)
	return err
}

// replacesAll checks that an update replaces each container of the services, and that no client notices.
func (e *engine) replacesAll(t *testing.T, h *holders, services []string) {
	t.Helper()
	before := map[string][]string{}
	for _, service := range services {
		before[service] = e.containers(t, service)
	}
	balancer := e.containers(t, "haproxy")
	begun := time.Now()
	require.NoError(t, e.update(t))
	t.Logf("the update took %v", time.Since(begun).Round(time.Second))
	for service, old := range before {
		now := e.containers(t, service)
		require.Len(t, now, len(old), service)
		for _, container := range now {
			require.NotContains(t, old, container, service)
		}
	}
	require.Equal(t, balancer, e.containers(t, "haproxy"), "the balancer's configuration has not changed")
	h.intact(t, "after the update")
	require.Zero(t, h.failedPuts.Load(), "puts failed")
}
