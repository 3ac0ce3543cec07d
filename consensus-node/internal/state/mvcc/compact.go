package mvcc

import (
	"container/heap"
	"slices"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
)

// Drop identifies an entry of the "key" bucket that compaction has made obsolete.
type Drop struct {
	Rev       Revision
	Tombstone bool
}

// sweep tracks the progress of physical compaction, which scans the keys in rounds. A round scans in key
// order and never wraps around or restarts, however many compactions arrive in the meantime. Keys that it had
// scanned before such a compaction are left to the next round, which ends where the cursor was at the latest
// compaction.
type sweep struct {
	active bool
	rev    int64   // compact revision at the round's start; the round removes everything obsolete at it
	cursor string  // key at which the scan resumes
	passed bool    // whether the cursor key itself is finished
	end    *string // last key of this round; nil scans to the end of the key space
	next   *string // last key of the next round; nil if no further round is needed
}

// compacted starts or extends the sweep to cover a compaction at rev.
func (p *sweep) compacted(rev int64) {
	if !p.active || !p.passed && p.cursor == "" { // no key has been scanned yet
		*p = sweep{active: true, rev: rev}
		return
	}
	cursor := p.cursor
	p.end, p.next = nil, &cursor
}

// Compact immediately makes revisions below rev unreadable; CompactStep removes them later. It
// returns ErrGRPCCompacted if rev is not above the last compaction and ErrGRPCFutureRev if rev is
// above the latest revision.
func (s *State) Compact(rev int64) error {
	switch {
	case rev <= s.compact:
		return rpctypes.ErrGRPCCompacted
	case rev > s.rev:
		return rpctypes.ErrGRPCFutureRev
	}
	s.earlier = append(slices.Clone(s.earlier[max(0, len(s.earlier)+1-CompactionsKept):]), s.compact)
	s.compact = rev
	s.view = nil
	s.sweep.compacted(rev)
	return nil
}

// Compacting reports whether CompactStep has work left.
func (s *State) Compacting() bool { return s.sweep.active || s.freed.draining }

// Compacted returns the highest revision for which physical compaction is known to be complete: CompactStep
// has returned everything that a compaction at that revision makes obsolete. It reaches or passes each
// compact revision within two scans of the key index, even if further compactions arrive. It is -1 if no
// compaction has completed, and after a restore that found an unfinished one.
func (s *State) Compacted() int64 { return s.freed.gone }

// indexShare is the number of revisions that a step may remove from the index per unit of its
// limit. Removal from the index is far cheaper than deletion from the bucket.
const indexShare = 8

// backlogSteps is the number of small steps that would drop the buffered revisions at the current pace.
const backlogSteps = 2048

// CompactStep advances physical compaction and reports in done whether it is finished. Steps first remove
// obsolete revisions from the index and buffer them, visiting up to limit keys each. Once the scan of the
// keys ends or freedMax revisions are buffered, steps return the entries to delete from the bucket, up to
// limit each, in revision order. That is the bucket's order: a key's revisions are scattered across it, so
// deleting key by key would write one page per revision and rewrite each page many times.
//
// CompactStep may run between any two writes, and its result depends only on the State. If the
// process exits between steps, the State restored from the bucket finds the remaining work again.
//
// Each key keeps its last change at or below the compact revision, unless that is a tombstone below
// it. A tombstone at the compact revision is kept for watchers that start there.
//
// gapsMax limits the gaps between the returned revisions. Dropping consecutive revisions frees whole pages,
// but each gap is a revision that stays, whose page must be rewritten. A large backlog raises the limit.
func (s *State) CompactStep(limit, gapsMax int) (drop []Drop, done bool) {
	limit = max(limit, 1)
	if s.sweep.active && !s.freed.draining {
		s.sweepStep(limit)
	}
	if s.freed.draining {
		drop = s.freed.next(limit, max(gapsMax, s.freed.count/backlogSteps))
	}
	return drop, !s.Compacting()
}

// sweepStep removes the obsolete revisions of up to limit keys from the index.
func (s *State) sweepStep(limit int) {
	var run []Drop
	most, ended := limit*indexShare, false
	for looked := 0; !ended && looked < limit && len(run) < most; {
		keys := s.nextKeys(limit - looked)
		ended = len(keys) == 0
		for _, k := range keys {
			if len(run) == most {
				break
			}
			run, s.sweep.passed = s.drop(run, k, most)
			s.sweep.cursor = k.key
			looked++
		}
	}
	s.freed.add(run)
	if ended {
		s.endRound()
	}
}

// endRound ends the current scan of the keys. CompactStep returns all buffered revisions for deletion before
// the next scan starts.
func (s *State) endRound() {
	s.freed.draining, s.freed.swept = true, s.sweep.rev
	if last := s.sweep.next; last != nil {
		s.sweep = sweep{active: true, rev: s.compact, end: last}
	} else {
		s.sweep = sweep{}
	}
}

// freedMax limits the number of buffered revisions, which take 24 bytes each.
const freedMax = 1 << 20

// freed buffers the revisions that have been removed from the index but are still in the bucket. It is a heap
// of sorted slices (runs), ordered by their first revision. When it is full or a scan of the keys (a round)
// ends, it is drained completely before more are added.
type freed struct {
	runs     [][]Drop
	count    int
	max      int
	draining bool
	swept    int64 // compact revision that the last finished round covered
	gone     int64 // value of swept when the buffer was last drained completely
}

func (f *freed) add(run []Drop) {
	if len(run) == 0 {
		return
	}
	slices.SortFunc(run, func(a, b Drop) int { return a.Rev.Compare(b.Rev) })
	heap.Push(f, run)
	f.count += len(run)
	f.draining = f.count >= f.max
}

// next removes and returns the lowest revisions, up to limit and with at most gapsMax gaps between them.
func (f *freed) next(limit, gapsMax int) (drop []Drop) {
	for len(drop) < limit && len(f.runs) > 0 {
		run := f.runs[0]
		if len(drop) > 0 && !follows(run[0].Rev, drop[len(drop)-1].Rev) {
			if gapsMax--; gapsMax < 0 {
				break
			}
		}
		drop = append(drop, run[0])
		if f.runs[0] = run[1:]; len(run) == 1 {
			heap.Pop(f)
		} else {
			heap.Fix(f, 0)
		}
	}
	f.count -= len(drop)
	if f.count == 0 {
		f.draining, f.gone = false, f.swept
	}
	return drop
}

// follows reports whether rev may be the next stored revision after previous.
func follows(rev, previous Revision) bool {
	return rev == Revision{Main: previous.Main, Sub: previous.Sub + 1} || rev == Revision{Main: previous.Main + 1}
}

// Len is part of heap.Interface.
func (f *freed) Len() int { return len(f.runs) }

// Less orders runs by their first revision, with empty runs first.
func (f *freed) Less(i, j int) bool {
	return len(f.runs[i]) == 0 || len(f.runs[j]) > 0 && f.runs[i][0].Rev.Less(f.runs[j][0].Rev)
}

// Swap is part of heap.Interface.
func (f *freed) Swap(i, j int) { f.runs[i], f.runs[j] = f.runs[j], f.runs[i] }

// Push is part of heap.Interface.
func (f *freed) Push(run any) { f.runs = append(f.runs, run.([]Drop)) } //nolint:forcetypeassert // only add pushes, always a []Drop

// Pop is part of heap.Interface.
func (f *freed) Pop() any {
	last := len(f.runs) - 1
	run := f.runs[last]
	f.runs[last] = nil
	f.runs = f.runs[:last]
	return run
}

// sweptKey is a key with its obsolete records, which may be none.
type sweptKey struct {
	key      string
	obsolete records
}

// nextKeys returns up to n keys starting at the cursor, or none at the end of the round.
func (s *State) nextKeys(n int) []sweptKey {
	var batch []sweptKey
	p := &s.sweep
	s.tree.ascend(p.cursor, func(key string, h history) bool {
		if p.end != nil && key > *p.end {
			return false
		}
		if p.passed && key == p.cursor {
			return true
		}
		batch = append(batch, sweptKey{key, s.obsolete(&h)})
		return len(batch) < n
	})
	return batch
}

// obsolete returns the oldest records of h that are obsolete at the compact revision.
func (s *State) obsolete(h *history) records {
	compacted, _ := h.records.split(s.compact)
	last, before := compacted.last()
	if last.tombstone() && last.rev.Main < s.compact {
		return compacted
	}
	return before
}

// drop removes a key's obsolete records from the index and appends them to list, until that has the
// length most. It reports whether it removed all of them.
func (s *State) drop(list []Drop, k sweptKey, most int) (_ []Drop, all bool) {
	if len(k.obsolete) == 0 {
		return list, true
	}
	rest := k.obsolete
	for len(rest) > 0 && len(list) < most {
		var r record
		r, rest = rest.first()
		list = append(list, Drop{r.rev, r.tombstone()})
	}
	s.view = nil
	s.tree.update(k.key, func(h history) history { return h.trim(len(k.obsolete) - len(rest)) })
	return list, len(rest) == 0
}
