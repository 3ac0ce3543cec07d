package propose

import (
	"context"

	"github.com/holdfastdb/holdfast/services/observe/stage"
)

// Await submits a write and waits for its outcome. It replaces w.Done. If ctx ends first, Await
// returns its error and the write may still be applied. The stages of the write go to the call of ctx.
func (p *Packer) Await(ctx context.Context, w Write) (Outcome, error) {
	done := make(chan Outcome, 1)
	w.Done = func(outcome Outcome) { done <- outcome }
	if record := stage.From(ctx); record != nil {
		w.Progress = &Progress{}
		submitted := stage.Now()
		defer func() {
			whole := stage.Stage{Start: submitted, End: stage.Now()}
			whole.Children = p.Stages(w.Progress, submitted)
			record.Add(whole.Settled().Children...)
		}()
	}
	p.Submit(w)
	select {
	case outcome := <-done:
		return outcome, outcome.Err
	case <-ctx.Done():
		return Outcome{}, ctx.Err()
	}
}
