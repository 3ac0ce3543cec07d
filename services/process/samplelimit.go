package process

import (
	"errors"
	"os"
	"strconv"
	"strings"
)

// autoSampleLimit is the limit for --otlp-sample-limit=auto. It costs little CPU time, and lets a collector's
// memory hold several minutes of traces.
const autoSampleLimit = 50

// sampleLimit is the value of --otlp-sample-limit. The value auto exists because Compose 1.29 cannot make one
// variable's default depend on another.
type sampleLimit struct {
	perSecond uint32
	auto      bool
}

// Set implements pflag.Value.
func (l *sampleLimit) Set(text string) error {
	if text == "auto" {
		*l = sampleLimit{auto: true}
		return nil
	}
	perSecond, err := strconv.ParseUint(text, 10, 31)
	if err != nil {
		return errors.New("write a whole number of calls per second, 0 for no limit, or auto")
	}
	*l = sampleLimit{perSecond: uint32(perSecond)}
	return nil
}

// String implements pflag.Value.
func (l *sampleLimit) String() string {
	if l.auto {
		return "auto"
	}
	return strconv.FormatUint(uint64(l.perSecond), 10)
}

// Type implements pflag.Value.
func (*sampleLimit) Type() string { return "limit" }

// resolve returns the limit, or 0 for none. fixedRatio is set if a flag has chosen the ratio.
func (l *sampleLimit) resolve(fixedRatio bool) uint32 {
	if l.auto && !fixedRatio && !samplerChosen() {
		return autoSampleLimit
	}
	return l.perSecond
}

// samplerChosen reports whether OTEL_TRACES_SAMPLER has a value that package telemetry obeys. It ignores any other.
func samplerChosen() bool {
	value := strings.ToLower(strings.TrimSpace(os.Getenv("OTEL_TRACES_SAMPLER")))
	kind := strings.TrimPrefix(value, "parentbased_")
	return kind == "always_on" || kind == "always_off" || kind == "traceidratio"
}
