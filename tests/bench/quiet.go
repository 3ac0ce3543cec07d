package main

import (
	"context"
	"errors"
	"time"
)

// besideQuiet returns steps that measure the same load twice: alone, and then for the duration of a
// maintenance operation.
func besideQuiet(work maintenance) steps {
	return func(ctx context.Context, st *stage) error {
		if err := quiet(ctx, st); err != nil {
			return err
		}
		return during(ctx, st, work)
	}
}

// besideQuietOften is besideQuiet for short operations. It repeats the operation, with pauses,
// until the total time matches the baseline interval. Over only half a second, the p99 would
// reflect a single database commit.
func besideQuietOften(work maintenance) steps {
	return func(ctx context.Context, st *stage) error {
		if err := quiet(ctx, st); err != nil {
			return err
		}
		for took := time.Duration(0); took < st.measured; {
			began := time.Now()
			if err := during(ctx, st, work); err != nil {
				return err
			}
			took += time.Since(began)
			if err := pause(ctx, time.Second); err != nil {
				return err
			}
		}
		return nil
	}
}

// quiet measures the baseline p99 of the load and resets the measurements.
func quiet(ctx context.Context, st *stage) error {
	if err := once(ctx, st); err != nil {
		return err
	}
	st.quietP99, st.spans = st.meter.forget(0.99), nil
	return nil
}

// during measures the load while work runs.
func during(ctx context.Context, st *stage, work maintenance) error {
	if err := st.open(); err != nil {
		return err
	}
	return errors.Join(work(ctx, st.target), st.shut())
}

// whole is the steps for one client with few, long operations. The measured interval starts and
// ends at operation boundaries.
func whole(ctx context.Context, st *stage) error {
	if err := st.meter.next(ctx); err != nil {
		return err
	}
	if err := st.open(); err != nil {
		return err
	}
	if err := pause(ctx, st.measured); err != nil {
		return err
	}
	if err := st.meter.next(ctx); err != nil {
		return err
	}
	return st.shut()
}
