// Package controlplane runs Kubernetes' control plane as local processes, by default with a standalone
// Holdfast as its storage. All of them listen only on loopback.
package controlplane

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"time"

	"k8s.io/apimachinery/pkg/util/wait"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/clientcmd"
)

// Options select the parts of a control plane.
type Options struct {
	// Storage has the comma-separated client URLs of an empty store. The default is to start one.
	Storage string
}

// ControlPlane is a running control plane.
type ControlPlane struct {
	// Storage has the client URLs of the store, whose history is never compacted.
	Storage string
	// Kubeconfig is the path of an administrator's configuration file.
	Kubeconfig string
	Client     kubernetes.Interface

	programs, dir string
	kill          context.CancelCauseFunc
	processes     sync.WaitGroup
}

// Start runs the programs in the directory programs and returns once the API server is ready. Their
// data and logs go to dir. The processes end with ctx, with Close, or when one of them exits.
func Start(ctx context.Context, programs, dir string, options Options) (*ControlPlane, error) {
	c := &ControlPlane{Kubeconfig: filepath.Join(dir, "kubeconfig"), programs: programs, dir: dir}
	ctx, c.kill = context.WithCancelCause(ctx)
	if err := c.start(ctx, options); err != nil {
		err = errors.Join(err, context.Cause(ctx))
		c.Close()
		return nil, err
	}
	return c, nil
}

// Close kills the processes and waits for them.
func (c *ControlPlane) Close() {
	c.kill(nil)
	c.processes.Wait()
}

func (c *ControlPlane) start(ctx context.Context, options Options) error {
	ports, err := freePorts(ctx, 3)
	if err != nil {
		return err
	}
	storage, peer, api := "http://127.0.0.1:"+ports[0], "http://127.0.0.1:"+ports[1], ports[2]
	if err := c.writeCredentials("https://127.0.0.1:" + api); err != nil {
		return err
	}
	if c.Storage = options.Storage; c.Storage == "" {
		c.Storage = storage
		c.run(ctx, "holdfast", "--data-dir=storage", "--listen-client-urls="+storage, "--advertise-client-urls="+storage,
			"--listen-peer-urls="+peer, "--initial-advertise-peer-urls="+peer, "--initial-cluster=default="+peer)
	}
	c.run(ctx, "kube-apiserver", "--etcd-servers="+c.Storage, "--etcd-compaction-interval=0",
		"--bind-address=127.0.0.1", "--advertise-address=127.0.0.1", "--secure-port="+api, "--endpoint-reconciler-type=none",
		"--tls-cert-file="+certFile, "--tls-private-key-file="+keyFile, "--token-auth-file="+tokenFile,
		"--service-account-key-file="+keyFile, "--service-account-signing-key-file="+keyFile,
		"--service-account-issuer=https://kubernetes.default.svc", "--service-cluster-ip-range=10.96.0.0/16")
	if err := c.connect(ctx); err != nil {
		return err
	}
	common := []string{"--kubeconfig=" + c.Kubeconfig, "--secure-port=0", "--leader-elect=false", "--kube-api-qps=100", "--kube-api-burst=200"}
	manager := append([]string{"--pvclaimbinder-sync-period=1s", "--flex-volume-plugin-dir=plugins"}, common...)
	// A busy machine delays heartbeats.
	manager = append(manager, "--root-ca-file="+certFile, "--node-monitor-grace-period=10m")
	c.run(ctx, "kube-scheduler", common...)
	c.run(ctx, "kube-controller-manager", manager...)
	return nil
}

// ClientFor returns a client whose changes the API server attributes to the named field manager.
func (c *ControlPlane) ClientFor(manager string) (kubernetes.Interface, error) {
	config, err := clientcmd.BuildConfigFromFlags("", c.Kubeconfig)
	if err != nil {
		return nil, err
	}
	config.UserAgent, config.QPS = manager, -1 // no client-side rate limit
	return kubernetes.NewForConfig(config)
}

// connect sets c.Client and waits until the API server is ready.
func (c *ControlPlane) connect(ctx context.Context) (err error) {
	if c.Client, err = c.ClientFor("test"); err != nil {
		return err
	}
	var last error
	if wait.PollUntilContextTimeout(ctx, 500*time.Millisecond, 3*time.Minute, true, func(ctx context.Context) (bool, error) {
		last = c.Client.Discovery().RESTClient().Get().AbsPath("/readyz").Do(ctx).Error()
		return last == nil, nil
	}) != nil {
		return fmt.Errorf("kube-apiserver is not ready: %w", last)
	}
	return nil
}

// run runs a program in the background, without the caller's environment.
func (c *ControlPlane) run(ctx context.Context, program string, args ...string) {
	c.processes.Go(func() {
		log, err := os.Create(filepath.Join(c.dir, program+".log"))
		if err != nil {
			c.kill(err)
			return
		}
		defer log.Close()
		cmd := exec.CommandContext(ctx, filepath.Join(c.programs, program), args...)
		cmd.Dir, cmd.Env, cmd.Stdout, cmd.Stderr = c.dir, []string{}, log, log
		c.kill(errors.Join(fmt.Errorf("%s has exited: see %s", program, log.Name()), cmd.Run()))
	})
}

func freePorts(ctx context.Context, count int) ([]string, error) {
	var ports []string
	for range count {
		listener, err := new(net.ListenConfig).Listen(ctx, "tcp", "127.0.0.1:0")
		if err != nil {
			return nil, err
		}
		defer func() { _ = listener.Close() }() // after the loop, so that the ports differ
		ports = append(ports, fmt.Sprint(listener.Addr().(*net.TCPAddr).Port))
	}
	return ports, nil
}
