package node

import (
	"context"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"github.com/holdfastdb/holdfast/consensus-node/internal/state/apply"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/mvcc"
	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	feedv1 "github.com/holdfastdb/holdfast/proto/holdfast/feed/v1"
	journalv1 "github.com/holdfastdb/holdfast/proto/holdfast/journal/v1"
	"github.com/holdfastdb/holdfast/services/observe/stage"
)

// Observer records a node's metrics. Its methods are called synchronously and must not block.
type Observer interface {
	// Command records how long a command took to apply.
	Command(op apply.Op, failed bool, took time.Duration)
	// Applied records the key operations and lease changes of one call of Node.Apply.
	Applied(ops mvcc.Ops, leases []*feedv1.LeaseChange)
	// CompactStep records how long a compaction step blocked Apply. Compacted records a compaction's
	// total duration, including pauses, and the number of revisions that it dropped.
	CompactStep(took time.Duration)
	Compacted(took time.Duration, dropped int)
	// Installing records the start or end of a snapshot installation.
	Installing(now bool)
}

// unobserved is the no-op Observer.
type unobserved struct{}

func (unobserved) Command(apply.Op, bool, time.Duration)   {}
func (unobserved) Applied(mvcc.Ops, []*feedv1.LeaseChange) {}
func (unobserved) CompactStep(time.Duration)               {}
func (unobserved) Compacted(time.Duration, int)            {}
func (unobserved) Installing(bool)                         {}

// attach sets the machine's callbacks, which look up waiting callers and record each command's duration.
func (n *Node) attach(machine *apply.Machine) {
	machine.Waits = func(id uint64) bool { return n.WriteIDs.waits(id) || n.cfg.Waiting.Waits(id) }
	if n.cfg.Observer == (unobserved{}) {
		return // avoid reading the clock
	}
	machine.Applied = func(c *journalv1.Command, op apply.Op, out apply.Outcome) {
		now := time.Now()
		took := now.Sub(n.commandBegan)
		n.cfg.Observer.Command(op, out.Err != nil, took)
		if n.commandBegan = now; n.cfg.Slow.Slow(took) {
			n.logSlow(c, op, out, took)
		}
	}
}

func (n *Node) logSlow(c *journalv1.Command, op apply.Op, out apply.Outcome, took time.Duration) {
	method, request := keyRequest(c)
	var response []byte
	if txn, _ := out.Response.(*pb.TxnResponse); txn != nil { // nil unless a caller waits at this node
		response, _ = proto.Marshal(&pb.TxnResponse{Succeeded: txn.GetSucceeded()}) // it has no text
	}
	write := n.cfg.Slow.Reserve(took, op.String(), method, request, response)
	if write == nil {
		return
	}
	ctx := context.Background()
	if n.cfg.TraceOf != nil {
		ctx = n.cfg.TraceOf(c)
	}
	write(ctx, stage.LogAttrs(stage.Apply, n.cfg.Name, took)...)
}

// keyRequest returns the request of a command that writes keys, and nothing for other commands.
func keyRequest(c *journalv1.Command) (consensusv1.Method, []byte) {
	switch command := c.GetCommand().(type) {
	case *journalv1.Command_Put:
		return consensusv1.Method_METHOD_PUT, command.Put
	case *journalv1.Command_DeleteRange:
		return consensusv1.Method_METHOD_DELETE_RANGE, command.DeleteRange
	case *journalv1.Command_Txn:
		return consensusv1.Method_METHOD_TXN, command.Txn
	}
	return consensusv1.Method_METHOD_UNSPECIFIED, nil
}

// compaction accumulates the statistics of one physical compaction.
type compaction struct {
	began   time.Time
	dropped int
}

// step reports a compaction step's duration.
func (c *compaction) step(observer Observer, began time.Time, dropped int) {
	observer.CompactStep(time.Since(began))
	if c.began.IsZero() {
		c.began = began
	}
	c.dropped += dropped
}

// finish reports and returns the totals of the steps, and resets them.
func (c *compaction) finish(observer Observer) (took time.Duration, dropped int) {
	took, dropped = time.Since(c.began), c.dropped
	observer.Compacted(took, dropped)
	*c = compaction{}
	return took, dropped
}
