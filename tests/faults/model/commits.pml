/*
 * Raft with early commits, for Spin. consensus-node/internal/raft/raftnode/DESIGN.md has the rules
 * and the bounds. The assertions say that a term has at most one leader, which leads it once; that
 * a new leader has every applied entry of earlier terms; that no entry that a member has applied is
 * ever replaced; and that no read lacks an entry that a member had applied when the read began.
 *
 * An entry is represented by its term. The network is the record of what has been sent in each term.
 * A member may receive any of it at any time, repeatedly or never, which covers loss and reordering.
 * Members offer and apply as early as they may, which is the worst case for both assertions.
 *
 * A campaign, each vote, each sync and the victory are separate steps, and a crash loses the term
 * and the vote with the rest of what is not synced. Pre-votes and rejections are left out, because
 * they only keep things from happening. WHOLE_ELECTIONS makes an election one step and syncs each
 * new term at once, which leaves few enough states for more terms and entries.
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

#define NONE 255

typedef Member {
	byte term, vote = NONE, syncedTerm, syncedVote = NONE;
	bit campaigns, leads;
	Log log;     /* in memory */
	Log disk;    /* as of the last sync */
	byte commit; /* a crash loses it */
};

/* What has been sent in one term. */
typedef Sent {
	byte votes[VOTERS];         /* for each candidate, a bit for each voter */
	byte leader = NONE;
	Log log;                    /* by the leader, as appends */
	byte offered;               /* by the leader: the highest index, which stands for the lower ones too */
	byte acknowledged[MEMBERS]; /* by each member, for as long as the leader can receive it */
};

Member member[MEMBERS];
Sent sent[TERMS + 1];
byte newestTerm;
Log shown;                 /* every entry that some member may have applied */
byte shownIn[ENTRIES + 1]; /* the lowest term in which each was applied */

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
	member[m].campaigns = 0;
	if
	:: member[m].leads ->
		member[m].leads = 0;
		for (i : 0 .. MEMBERS - 1) { sent[member[m].term].acknowledged[i] = 0 }
	:: else
	fi
}

#define leadsIn(t) (sent[t].leader != NONE && member[sent[t].leader].leads && member[sent[t].leader].term == t)
#define mayWin(m, t) (member[m].syncedTerm < t || member[m].campaigns && member[m].term == t)

/* Forgets the messages that every receiver would refuse. That only makes the search smaller. */
inline forgetOldTerms() {
	for (j : 1 .. TERMS) {
		for (i : 0 .. VOTERS - 1) { sent[j].votes[i] = (mayWin(i, j) -> sent[j].votes[i] : 0) }
		count = 0;
		for (i : 0 .. MEMBERS - 1) { count = count + (i != sent[j].leader && member[i].syncedTerm <= j) }
		if
		:: count == 0 && !leadsIn(j) ->
			copy(sent[j].log, sent[0].log);
			sent[j].offered = 0
		:: else
		fi
	}
}

/* Member m has heard of term t. */
inline follow(m, t) {
	if
	:: t > member[m].term -> stepDown(m); member[m].term = t; member[m].vote = NONE
	:: else
	fi
}

inline sendVote(m) {
	if
	:: member[m].vote != NONE ->
		sent[member[m].term].votes[member[m].vote] = sent[member[m].term].votes[member[m].vote] | 1 << m
	:: else
	fi
}

/* One sync stores the term, the vote and the log. The vote then leaves, even one for the member itself. */
inline store(m) {
	member[m].syncedTerm = member[m].term;
	member[m].syncedVote = member[m].vote;
	copy(member[m].disk, member[m].log);
	sendVote(m)
}

/* The entries up to index n are applied. */
inline applyUpTo(n) {
	for (i : 1 .. n) {
		assert(i > shown.length || shown.entry[i] == self.log.entry[i]);
#ifndef WHOLE_ELECTIONS /* there, no member wins an old term */
		shownIn[i] = (i > shown.length || self.term < shownIn[i] -> self.term : shownIn[i]);
#endif
		shown.entry[i] = self.log.entry[i]
	}
	shown.length = max(shown.length, n)
}

/* By symmetry, member 0 begins. */
#define mayCampaign (id < VOTERS && (newestTerm > 0 || id == 0))

inline campaign(t) {
	follow(id, t);
	self.vote = id;
	self.campaigns = 1;
	newestTerm = max(newestTerm, self.term)
}

#ifdef WITHOUT_CANDIDATES_SYNC
#define asks(c) member[c].campaigns
#else
#define asks(c) (member[c].campaigns && member[c].syncedTerm == member[c].term)
#endif

#define upToDate(c, m) \
	(lastTerm(c) > lastTerm(m) || lastTerm(c) == lastTerm(m) && member[c].log.length >= member[m].log.length)
#define free(m, c) \
	(member[m].term < member[c].term || \
	member[m].term == member[c].term && (member[m].vote == NONE || member[m].vote == c))

/* Member m grants the request of candidate c. A candidate's log does not change, so its request need not be stored. */
inline grant(m, c) {
	b = member[c].term;
	follow(m, b);
	member[m].vote = c;
#ifdef WITHOUT_VOTERS_SYNC
	sendVote(m)
#endif
}

/* Any two votes win. As in the Raft library, the candidate's own need not be among them. */
#define elected (self.campaigns && (own.votes[id] & (own.votes[id] - 1)) != 0)

inline lead() {
	assert(own.leader == NONE);
	for (i : 1 .. shown.length) { assert(shownIn[i] > self.term || self.log.entry[i] == shown.entry[i]) }
	self.campaigns = 0;
	self.leads = 1;
	own.leader = id;
	copy(own.log, self.log)
}

/* The member wins the next term with the vote of one other. No later step depends on who voted. */
inline electAtOnce(other) {
	if
	:: other != id && (newestTerm > 0 || other == 1) && upToDate(id, other) ->
		b = newestTerm + 1;
		campaign(b);
		self.vote = NONE;
		store(id);
		follow(other, b);
		store(other);
		lead();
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
	:: sent[t].leader != NONE && sent[t].leader != id ->
		follow(id, t);
		self.campaigns = 0;
#ifdef WHOLE_ELECTIONS
		self.syncedTerm = t;
#endif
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
	store(id);
	if
	:: leadsIn(self.term) && lastTerm(id) == self.term ->
		own.acknowledged[id] = self.log.length
	:: else
	fi;
	own.offered = (mayOffer -> self.log.length : own.offered);
	forgetOldTerms()
}

inline crash() {
	stepDown(id);
	self.term = self.syncedTerm;
	self.vote = self.syncedVote;
	copy(self.log, self.disk);
	self.commit = 0;
	forgetOldTerms()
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
#ifdef WHOLE_ELECTIONS
	:: atomic { mayCampaign && newestTerm < TERMS -> select(a : 0 .. VOTERS - 1); d_step { electAtOnce(a); a = 0; b = 0 } }
#else
	:: d_step { mayCampaign && self.term < TERMS -> a = self.term + 1; campaign(a); forgetOldTerms(); a = 0 }
	:: atomic {
		id < VOTERS ->
		select(a : 0 .. VOTERS - 1);
		d_step {
			if
			:: a != id && asks(a) && free(id, a) && upToDate(a, id) -> grant(id, a); forgetOldTerms()
			:: else
			fi;
			a = 0; b = 0
		}
	}
	:: d_step { id < VOTERS && elected -> lead(); forgetOldTerms(); skip }
#endif
	:: d_step { self.leads && self.log.length < ENTRIES -> propose(); skip }
	:: atomic {
		newestTerm > 0 ->
		select(a : self.term .. newestTerm); select(b : 0 .. sent[a].log.length);
		d_step { append(a, b); a = 0; b = 0 }
	}
	:: atomic {
		own.leader != id && own.offered > self.commit ->
		select(a : 1 .. own.offered); d_step { takeOffer(a); apply(); a = 0 }
	}
	:: d_step { self.term > 0 -> sync(); apply(); skip }
	:: atomic { self.leads -> select(a : 1 .. ENTRIES); d_step { commitByMajority(a); a = 0 } }
	:: d_step { self.leads && committedInTerm -> read(); skip }
	:: d_step { crash(); skip }
	od
}
