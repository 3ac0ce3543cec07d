package logging

import (
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestEscapes(t *testing.T) {
	const text = "é \"a\\b\"\n\x1b[2J\xff\u202e"
	assert.Equal(t, `é "a\b"\n\x1b[2J\xff\u202e`, EscapeLine(text))
	assert.Equal(t, `é "a\b"`+"\n"+`\x1b[2J\xff\u202e`, EscapeLines(text))
	assert.Equal(t, `é "a\\b"\n\x1b[2J\xff\u202e`, EscapeKey(text))
}
