package app

import (
	"errors"
	"math"
	"strconv"
)

const (
	// autoRate stands for "auto", because 0 means no limit. No link reaches unlimitedRate.
	autoRate      = math.MaxUint64 - 1
	unlimitedRate = 1 << 50
)

// snapshotRate is the pflag.Value of --snapshot-send-bytes-per-second.
type snapshotRate uint64

func (r *snapshotRate) Type() string { return "uint64" }

func (r *snapshotRate) String() string {
	if *r == autoRate {
		return "auto"
	}
	return strconv.FormatUint(uint64(*r), 10)
}

func (r *snapshotRate) Set(text string) error {
	rate, err := strconv.ParseUint(text, 0, 64)
	if text == "auto" {
		rate = autoRate
	} else if err != nil {
		return errors.New(`use a number of bytes, or "auto"`)
	}
	*r = snapshotRate(rate)
	return nil
}

// transportRate converts the flag's value to that of transport.Config.
func transportRate(rate uint64) int64 {
	switch rate {
	case autoRate:
		return 0
	case 0:
		return unlimitedRate
	}
	return int64(min(rate, unlimitedRate))
}
