package logging

import (
	"bytes"
	"encoding/json"
	"log/slog"
	"os/exec"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestEscapes(t *testing.T) {
	const text = "é \"a\\b\"\n\x1b[2J\xff\u202e"
	assert.Equal(t, `é "a\b"\n\x1b[2J\xff\u202e`, EscapeLine(text))
	assert.Equal(t, `é "a\b"`+"\n"+`\x1b[2J\xff\u202e`, EscapeLines(text))
	assert.Equal(t, `é "a\\b"\n\x1b[2J\xff\u202e`, EscapeKey(text))
}

func TestJSONLogKeepsTextAsText(t *testing.T) {
	const text = "é \u009b2J \u202e \x7f \U000e0001 \\"
	var line bytes.Buffer
	New(&line, slog.LevelInfo, "").Info(text, text, []string{text})
	assert.Equal(t, 3, bytes.Count(line.Bytes(), []byte(`é \u009b2J \u202e \u007f \udb40\udc01 \\`)), line.String())
	var record map[string]any
	require.NoError(t, json.Unmarshal(line.Bytes(), &record))
	assert.Equal(t, text, record["msg"])
}

func TestShellWordIsOneArgument(t *testing.T) {
	assert.Equal(t, "/var/lib/a-1.etcd", ShellWord("/var/lib/a-1.etcd"))
	for _, text := range []string{"", "my data", "it's", "$HOME;`x`", "~", "http://[::1]:1", "a\n'\\\u202e\xff"} {
		word := ShellWord(text)
		assert.Equal(t, word, EscapeLine(word))
		printed, err := exec.Command("bash", "-c", "printf '[%s]' "+word).Output()
		require.NoError(t, err)
		assert.Equal(t, "["+text+"]", string(printed))
	}
}
