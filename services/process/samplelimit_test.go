package process

import (
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestOnlyAValidSamplerLiftsTheAutomaticLimit(t *testing.T) {
	for sampler, want := range map[string]uint32{
		"": autoSampleLimit, "always": autoSampleLimit, "parentbased_": autoSampleLimit, "jaeger_remote": autoSampleLimit,
		"Always_On": 0, "parentbased_traceidratio": 0,
	} {
		t.Setenv("OTEL_TRACES_SAMPLER", sampler)
		assert.Equal(t, want, (&sampleLimit{auto: true}).resolve(false), "%q", sampler)
	}
}
