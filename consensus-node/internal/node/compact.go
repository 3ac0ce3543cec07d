package node

import (
	"cmp"
	"log/slog"
	"time"

	"github.com/holdfastdb/holdfast/services/base/await"
)

// Default compaction pace, the same as etcd's.
const (
	DefaultCompactBatch = 1000
	DefaultCompactSleep = 10 * time.Millisecond
)

// pauseFactorUnderLoad multiplies the pause between compaction steps while entries are being applied,
// because each step and its commit compete with them for CPU and disk. Compacting a million revisions
// takes 10 s on an idle node and 30 s on a busy one.
const pauseFactorUnderLoad = 3

// Under load, a step leaves at most gapsMin partly emptied pages for the next commit to rewrite, plus one for each revision
// written since the last step. Otherwise a single commit would rewrite the pages of thousands of revisions, and
// delay requests for its whole duration.
const gapsMin = 16

// workPerRevision is the cost of a revision in CompactBatch units: one to find it and one to drop it.
const workPerRevision = 2

// waitsMax limits how many compaction steps in a row are postponed because the store is busy. Under sustained
// writes the store is always busy, and history that is never dropped would fill the quota.
const waitsMax = 10

func (c *Config) setDefaults() {
	if c.CompactBatch <= 0 {
		c.CompactBatch = DefaultCompactBatch
	}
	c.CompactSleep = cmp.Or(c.CompactSleep, DefaultCompactSleep)
	c.Log = cmp.Or(c.Log, slog.New(slog.DiscardHandler))
	if c.Observer == nil {
		c.Observer = unobserved{}
	}
}

// continueCompaction wakes the waiters of finished compactions and schedules the next step, if
// any. The caller holds mu.
func (n *Node) continueCompaction() {
	n.compacted.advance(uint64(max(0, n.machine.Compacted())))
	if n.machine.Compacting() {
		await.Notify(n.compact)
	} else {
		n.behind = 0
	}
}

// fallingBehind reports whether writes during a compaction exceed what its next step can drop. That step
// then ignores a busy store and barely pauses, since the history would otherwise fill the quota.
func (n *Node) fallingBehind() bool { return n.behind > n.cfg.CompactBatch }

// compactWait returns the remaining pause before the next step.
func (n *Node) compactWait() time.Duration { return max(0, time.Until(n.nextStep)) }

// compactStep performs a bounded part of the physical compaction and schedules the next. It blocks
// Apply for one step only.
func (n *Node) compactStep() error {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.broken {
		return nil
	}
	began, pause := time.Now(), n.cfg.CompactSleep
	gapsMax := n.cfg.CompactBatch
	if index := n.machine.Index(); index != n.stepped {
		n.stepped = index
		pause *= pauseFactorUnderLoad
		if !n.fallingBehind() && n.awaitingCompaction.Load() == 0 {
			gapsMax = gapsMin + n.written
		}
	}
	full := n.cfg.Full != nil && n.cfg.Full()
	defer func() {
		now := time.Now()
		if n.fallingBehind() && !full {
			pause = min(pause, now.Sub(began)) // leave half of the time to Apply
		}
		n.nextStep = now.Add(pause)
	}()
	if full || !n.fallingBehind() && n.waits < waitsMax && n.cfg.Busy != nil && n.cfg.Busy() {
		n.waits++
		pause = max(pause, DefaultCompactSleep)
	} else if n.machine.Compacting() {
		n.waits, n.written, n.behind = 0, 0, max(0, n.behind-n.cfg.CompactBatch)
		before := n.machine.Compacted()
		batch, done := n.machine.CompactStep(n.cfg.CompactBatch, gapsMax)
		if err := n.cfg.Store.Apply(batch); err != nil {
			return err
		}
		if err := n.publish(); err != nil {
			return err
		}
		n.compacting.step(n.cfg.Observer, began, len(batch.Drop))
		if revision := n.machine.Compacted(); done || revision > before {
			took, dropped := n.compacting.finish(n.cfg.Observer)
			if revision > before { // etcd's message and fields, which log parsers read
				n.cfg.Log.Info("finished scheduled compaction",
					"compact-revision", revision, "took", took.String(), "number-of-keys-compacted", dropped)
			}
		}
	}
	n.continueCompaction()
	return nil
}
