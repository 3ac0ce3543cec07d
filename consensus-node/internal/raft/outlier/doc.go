// Package outlier finds voters that are alive but much slower than the others, whatever the cause.
//
// It is a pure core: time is an argument, and reports are returned as data. Each voter runs a [Detector],
// calls Round when it is Due, and passes the reports to the other voters' Receive. Reports may be lost,
// delayed, duplicated or reordered, and the members' clocks need not agree.
//
// The reports also carry the distances between the voters, and what else the choice of a leader needs: see
// [Standing].
//
// The verdicts are advice on who should lead and serve. No safety property depends on them. DESIGN.md
// gives the rules and their reasons.
package outlier
