/*
 * Raft with early commits, for Spin. consensus-node/internal/raft/raftnode/DESIGN.md has the rules
 * and the bounds. The assertions say that no entry that a member has applied is ever replaced, and
 * that no read lacks an entry that a member had applied when the read began.
 *
 * An entry is represented by its term. The network is the record of what has been sent in each term.
 * A member may receive any of it at any time, repeatedly or never, which covers loss and reordering.
 * Members offer and apply as early as they may, which is the worst case for both assertions.
 *
 * Each WITHOUT_ macro removes one condition, and must lead to a violation.
 */

#ifndef TERMS
#define TERMS 3
#endif
#ifndef ENTRIES
#define ENTRIES 2
#endif
#define VOTERS 3

#ifdef WITHOUT_QUORUM /* the fourth member is a learner that gets offers too */
#define MEMBERS 4
#else
#define MEMBERS 3
#endif

/* entry[i] is the term of the entry at index i, and 0 beyond the end. Index 0 is not used. */
typedef Log { byte entry[ENTRIES + 1]; byte length };

typedef Member {
	byte term;
	bit leads;
	Log log;     /* in memory */
	Log disk;    /* as of the last sync */
	byte commit; /* a crash loses it */
};

/* What has been sent in one term. */
typedef Sent {
	byte leader;
	Log log;                    /* by the leader, as appends */
	byte offered;               /* by the leader: the highest index, which stands for the lower ones too */
	byte acknowledged[MEMBERS]; /* by each member, for as long as the leader can receive it */
};

Member member[MEMBERS];
Sent sent[TERMS + 1];
byte elections;
Log shown; /* every entry that some member may have applied */

hidden byte i, j, count;

#define max(a, b) ((a) > (b) -> (a) : (b))
#define self member[id]
#define own sent[self.term]
#define lastTerm(m) member[m].log.entry[member[m].log.length]

#define committedInTerm (self.commit > 0 && self.log.entry[self.commit] == self.term)

#ifdef WITHOUT_OWN_TERM
#define ofOwnTerm(n) true
#else
#define ofOwnTerm(n) (own.log.entry[n] == self.term)
#endif

/* The first commit implies that every later entry is of the leader's term. */
#if defined(WITHOUT_FIRST_COMMIT) || defined(WITHOUT_OWN_TERM)
#define mayOffer (self.leads && ofOwnTerm(self.log.length))
#else
#define mayOffer (self.leads && committedInTerm)
#endif

inline copy(to, from) {
	for (i : 1 .. ENTRIES) { to.entry[i] = from.entry[i] }
	to.length = from.length
}

inline stepDown(m) {
	if
	:: member[m].leads ->
		member[m].leads = 0;
		for (i : 0 .. MEMBERS - 1) { sent[member[m].term].acknowledged[i] = 0 }
	:: else
	fi
}

/* Forgets the messages that every receiver would refuse. That only makes the search smaller. */
inline forgetOldTerms() {
	for (j : 1 .. TERMS) {
		count = 0;
		for (i : 0 .. MEMBERS - 1) { count = count + (i != sent[j].leader && member[i].term <= j) }
		if
		:: count == 0 && !(member[sent[j].leader].leads && member[sent[j].leader].term == j) ->
			copy(sent[j].log, sent[0].log);
			sent[j].offered = 0
		:: else
		fi
	}
}

/* A vote is synced, together with everything before it. */
inline vote(m) {
	stepDown(m);
	member[m].term = elections;
	copy(member[m].disk, member[m].log)
}

/* The entries up to index n are applied. */
inline applyUpTo(n) {
	for (i : 1 .. n) {
		assert(i > shown.length || shown.entry[i] == self.log.entry[i]);
		shown.entry[i] = self.log.entry[i]
	}
	shown.length = max(shown.length, n)
}

/* The member wins the next term with the vote of one other. By symmetry, member 0 wins the first. */
inline elect(other) {
	if
	:: other != id && (elections > 0 || id == 0 && other == 1) &&
		(lastTerm(id) > lastTerm(other) ||
		lastTerm(id) == lastTerm(other) && self.log.length >= member[other].log.length) ->
		elections++;
		vote(id);
		vote(other);
		self.leads = 1;
		own.leader = id;
		copy(own.log, self.log);
		for (i : 1 .. shown.length) { assert(self.log.entry[i] == shown.entry[i]) }
		forgetOldTerms()
	:: else
	fi
}

inline propose() {
	self.log.length++;
	self.log.entry[self.log.length] = self.term;
	copy(own.log, self.log);
#ifdef WITHOUT_LEADERS_SYNC
	own.offered = (mayOffer -> self.log.length : own.offered)
#endif
}

/* The member receives the log of term t up to index n. */
inline append(t, n) {
	if
	:: t > 0 && sent[t].leader != id ->
		if
		:: t > self.term -> stepDown(id); self.term = t
		:: else
		fi;
		if
		:: self.log.entry[n] != sent[t].log.entry[n] ->
			for (i : 1 .. ENTRIES) {
				assert(i > self.commit || i <= n && self.log.entry[i] == sent[t].log.entry[i]);
				self.log.entry[i] = (i <= n -> sent[t].log.entry[i] : 0)
			}
			self.log.length = n
		:: else
		fi;
		forgetOldTerms()
	:: else
	fi
}

#ifdef WITHOUT_FOLLOWERS_SYNC
#define mayApply(n) true
#else
#define mayApply(n) (self.disk.entry[n] == self.log.entry[n])
#endif

/* The member receives an offer of index n. */
inline takeOffer(n) {
	if
	:: n > self.commit && self.log.entry[n] == own.log.entry[n] && ofOwnTerm(n) -> self.commit = n
	:: else
	fi
}

inline apply() {
	for (j : 1 .. self.commit) {
		if
		:: mayApply(j) -> applyUpTo(j)
		:: else
		fi
	}
}

/* After a sync, a member acknowledges the entries of its term, and a leader offers them. */
inline sync() {
	copy(self.disk, self.log);
	if
	:: member[own.leader].leads && member[own.leader].term == self.term && lastTerm(id) == self.term ->
		own.acknowledged[id] = self.log.length
	:: else
	fi;
	own.offered = (mayOffer -> self.log.length : own.offered)
}

/* Raft's own rule: a majority has acknowledged an entry of the leader's term. */
inline commitByMajority(n) {
	count = 0;
	for (i : 0 .. VOTERS - 1) { count = count + (own.acknowledged[i] >= n) }
	if
	:: n > self.commit && self.log.entry[n] == self.term && count > VOTERS / 2 -> self.commit = n; applyUpTo(n)
	:: else
	fi
}

#ifdef WITHOUT_READS_COVER_OFFERS
#define readIndex self.commit
#else
#define readIndex max(self.commit, own.offered)
#endif

/*
 * A read begins and reaches the leader. Another voter confirms it, by answering a heartbeat or by
 * accepting the response to its own request. One step is the worst case: an earlier start needs
 * fewer entries, and a voter that would confirm later would do so now.
 */
inline read() {
	count = 0;
	for (i : 0 .. VOTERS - 1) { count = count + (i != id && member[i].term <= self.term) }
	assert(count == 0 || readIndex >= shown.length)
}

active [MEMBERS] proctype node() {
	byte id = _pid, a, b;
end:
	do
	:: atomic { id < VOTERS && elections < TERMS -> select(a : 0 .. VOTERS - 1); d_step { elect(a); a = 0 } }
	:: d_step { self.leads && self.log.length < ENTRIES -> propose(); skip }
	:: atomic {
		elections > 0 ->
		select(a : self.term .. elections); select(b : 0 .. sent[a].log.length);
		d_step { append(a, b); a = 0; b = 0 }
	}
	:: atomic {
		own.leader != id && own.offered > self.commit ->
		select(a : 1 .. own.offered); d_step { takeOffer(a); apply(); a = 0 }
	}
	:: d_step { self.term > 0 -> sync(); apply(); skip }
	:: atomic { self.leads -> select(a : 1 .. ENTRIES); d_step { commitByMajority(a); a = 0 } }
	:: d_step { self.leads && committedInTerm -> read(); skip }
	:: d_step { stepDown(id); copy(self.log, self.disk); self.commit = 0; forgetOldTerms(); skip } /* a crash */
	od
}
