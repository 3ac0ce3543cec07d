// Package cause attaches typed causes to the problem that a service announces, so that the verdict of
// `holdfast status` does not depend on the problem's wording.
package cause

import consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"

// Wrap returns an error with the text of err, whose causes services/cluster announces beside that text.
// The caller must not change them afterwards.
func Wrap(err error, causes *consensusv1.Causes) error {
	return &problem{error: err, causes: causes}
}

type problem struct {
	error
	causes *consensusv1.Causes
}

func (p *problem) Unwrap() error { return p.error }

// Causes is the method that services/cluster looks for.
func (p *problem) Causes() *consensusv1.Causes { return p.causes }
