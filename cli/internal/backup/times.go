package backup

import (
	"time"

	"github.com/holdfastdb/holdfast/services/cluster/history"
)

// longDuration is a flag value that also accepts days and weeks, as in 7d.
type longDuration time.Duration

func (d *longDuration) Set(text string) error {
	parsed, err := history.ParseDuration(text)
	*d = longDuration(parsed)
	return err
}

func (d *longDuration) String() string { return time.Duration(*d).String() }

func (*longDuration) Type() string { return "duration" }
