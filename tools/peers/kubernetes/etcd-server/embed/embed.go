// Package embed takes the place of etcd's package of that name in the API server's storage tests. It has
// only the names that those tests use, and runs the program in $ETCD_PROGRAM instead of an embedded etcd.
package embed

import (
	"crypto/tls"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"strconv"
	"time"
)

// Config holds the settings of the only member.
type Config struct {
	Name, Dir, InitialCluster             string
	ListenPeerUrls, AdvertisePeerUrls     []url.URL
	ListenClientUrls, AdvertiseClientUrls []url.URL
	UnsafeNoFsync                         bool
	QuotaBackendBytes                     int64 // 0 means the default
	WatchProgressNotifyInterval           time.Duration
	ClientTLSInfo                         NoTLS
	ZapLoggerBuilder                      any // unused: the program logs to stderr
}

// NewConfig returns the default settings.
func NewConfig() *Config {
	return &Config{Name: "default", WatchProgressNotifyInterval: 10 * time.Minute}
}

// NewZapLoggerBuilder returns a value for Config.ZapLoggerBuilder.
func NewZapLoggerBuilder(logger any) any { return logger }

// InitialClusterFromName returns the value of --initial-cluster for a member with that name.
func (c *Config) InitialClusterFromName(name string) string {
	return name + "=" + only(c.AdvertisePeerUrls)
}

// only returns the one URL that the tests set.
func only(urls []url.URL) string { return urls[0].String() }

// NoTLS is the TLS configuration of the tests, which use plain connections.
type NoTLS struct{}

// ClientConfig returns nil, with which a client does not use TLS.
func (NoTLS) ClientConfig() (*tls.Config, error) { return nil, nil }

// Etcd is a running program. Server points to the same value.
type Etcd struct {
	Server  *Etcd
	url     string
	process *os.Process
	ready   chan struct{}
	exited  chan struct{}
	err     chan error
}

// StartEtcd starts the program. It does not wait until the member is ready.
func StartEtcd(c *Config) (*Etcd, error) {
	//nolint:gosec,noctx // The test names the program, and Close ends it.
	command := exec.Command(os.Getenv("ETCD_PROGRAM"), "--name", c.Name, "--data-dir", c.Dir,
		"--listen-peer-urls", only(c.ListenPeerUrls), "--initial-advertise-peer-urls", only(c.AdvertisePeerUrls),
		"--listen-client-urls", only(c.ListenClientUrls), "--advertise-client-urls", only(c.AdvertiseClientUrls),
		"--initial-cluster", c.InitialCluster, "--unsafe-no-fsync="+strconv.FormatBool(c.UnsafeNoFsync),
		"--quota-backend-bytes", strconv.FormatInt(c.QuotaBackendBytes, 10),
		"--watch-progress-notify-interval", c.WatchProgressNotifyInterval.String(), "--log-level", "error")
	// Each test starts its own member. etcd ignores the variable.
	command.Env = append(os.Environ(), "HOLDFAST_LISTEN_BEFORE_BOOTSTRAP=false")
	command.Stderr = os.Stderr
	if err := command.Start(); err != nil {
		return nil, fmt.Errorf("start $ETCD_PROGRAM: %w", err)
	}
	e := &Etcd{
		url: only(c.AdvertiseClientUrls), process: command.Process,
		ready: make(chan struct{}), exited: make(chan struct{}), err: make(chan error, 1),
	}
	e.Server = e
	go func() {
		var exit *exec.ExitError
		if err := command.Wait(); errors.As(err, &exit) && exit.Exited() { // so not by Close
			e.err <- err
		}
		close(e.err)
		close(e.exited)
	}()
	go e.awaitHealth()
	return e, nil
}

func (e *Etcd) awaitHealth() {
	for {
		if response, err := http.Get(e.url + "/health"); err == nil { //nolint:noctx // ends with the program
			_ = response.Body.Close()
			if response.StatusCode == http.StatusOK {
				close(e.ready)
				return
			}
		}
		select {
		case <-e.exited:
			return
		case <-time.After(20 * time.Millisecond):
		}
	}
}

// ReadyNotify returns a channel that is closed once the member is healthy.
func (e *Etcd) ReadyNotify() <-chan struct{} { return e.ready }

// Err returns a channel that is closed when the program exits. It first gets an error if the program failed.
func (e *Etcd) Err() <-chan error { return e.err }

// Cluster returns e, which is the whole cluster.
func (e *Etcd) Cluster() *Etcd { return e }

// ClientURLs returns the member's endpoints.
func (e *Etcd) ClientURLs() []string { return []string{e.url} }

// Stop is the same as Close.
func (e *Etcd) Stop() { e.Close() }

// Close kills the program and waits for its exit.
func (e *Etcd) Close() {
	_ = e.process.Kill() // it may have exited
	<-e.exited
}
