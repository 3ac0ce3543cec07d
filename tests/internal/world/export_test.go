package world

import "context"

// Become makes the calling goroutine a new process on the named machine.
func (w *World) Become(ctx context.Context, machine string) { w.newProcess(machine).adopt(ctx) }
