package app

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/vfs"
	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	feedv1 "github.com/holdfastdb/holdfast/proto/holdfast/feed/v1"
	"github.com/holdfastdb/holdfast/services/base/clock"
	"github.com/holdfastdb/holdfast/services/testutil"
)

// An instance that resumes heartbeats while its removal is uncommitted is not confirmed under the
// old view. The next owners of its leases count from the removal and assume that it acknowledges
// nothing after that.
func TestARemovalOnItsWayEndsConfirmations(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		disk := &hanging{}
		cfg := testConfig(t, t.TempDir())
		cfg.logFS = disk
		node := runNode(t, cfg)
		incarnations := map[string]uint64{"silent": 1, "other": 2}
		beat := func(ctx context.Context, name string) (*feedv1.View, error) {
			response, err := node.server.LeaseHeartbeat(ctx, &consensusv1.LeaseHeartbeatRequest{
				Instance: &feedv1.Instance{Name: name, Incarnation: incarnations[name], Address: "127.0.0.1:1"},
			})
			return response.GetLeaseMembership(), err
		}
		briefly := func(name string) error { // it is heard, whether it is confirmed or not
			short, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
			defer cancel()
			_, err := beat(short, name)
			return err
		}
		require.Eventually(t, func() bool { // what the node writes of itself at its start is no removal
			current, err := node.machine.Current()
			require.NoError(t, err)
			defer current.Release()
			self, ok := current.Members.Get(node.memberID)
			return ok && self.Started() && node.Listed() && node.packer.Pending() == 0
		}, 10*time.Second, time.Millisecond)

		_, err := beat(t.Context(), "other")
		require.NoError(t, err)
		view, err := beat(t.Context(), "silent")
		require.NoError(t, err)
		require.Len(t, view.GetInstances(), 2)

		// Nothing is committed any more, but reads go on. The heartbeat that has the silent one removed hangs, until its caller gives up.
		resume := disk.hang()
		defer resume()
		ctx, giveUp := context.WithCancel(t.Context())
		defer giveUp()
		ended := make(chan struct{})
		go func() {
			defer close(ended)
			for clock.Pause(ctx, 10*time.Millisecond) == nil {
				_, _ = beat(ctx, "other")
			}
		}()
		require.Eventually(t, func() bool { return node.packer.Pending() > 0 }, 10*time.Second, time.Millisecond)
		require.Error(t, briefly("silent"))
		giveUp()
		<-ended
		short, cancel := context.WithTimeout(t.Context(), 500*time.Millisecond)
		defer cancel()
		_, err = beat(short, "silent")
		require.Error(t, err, "confirmed while its removal is on its way")

		_ = briefly("other") // else it may be removed too
		resume()
		var again *feedv1.View
		require.Eventually(t, func() bool {
			_ = briefly("other")
			again, err = beat(t.Context(), "silent")
			return err == nil
		}, 20*time.Second, time.Millisecond)
		require.Equal(t, view.GetEpoch()+2, again.GetEpoch(), "it went and came back")
		require.Len(t, again.GetInstances(), 2)
	})
}

// hanging is the file system of the machine, on a disk that makes nothing durable while it hangs.
type hanging struct {
	vfs.OS
	resumed atomic.Pointer[chan struct{}]
}

// hang blocks all syncs until resume is called, which may be called again.
func (h *hanging) hang() (resume func()) {
	resumed := make(chan struct{})
	h.resumed.Store(&resumed)
	return sync.OnceFunc(func() { close(resumed) })
}

func (h *hanging) Create(name string) (vfs.File, error) { return h.file(h.OS.Create(name)) }
func (h *hanging) Open(name string) (vfs.File, error)   { return h.file(h.OS.Open(name)) }

func (h *hanging) file(f vfs.File, err error) (vfs.File, error) {
	if err != nil {
		return nil, err
	}
	return hangingFile{f, h}, nil
}

type hangingFile struct {
	vfs.File
	disk *hanging
}

func (f hangingFile) Datasync() error {
	if resumed := f.disk.resumed.Load(); resumed != nil {
		<-*resumed
	}
	return f.File.Datasync()
}
