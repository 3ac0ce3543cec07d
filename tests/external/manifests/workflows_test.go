package manifests

import (
	"os"
	"strings"
	"testing"

	"github.com/rhysd/actionlint"
)

func TestWorkflows(t *testing.T) {
	for name, command := range map[string]string{"ci.yml": " .ci/run\n", "long.yml": "[test-long, ", "release.yml": "run: make dist"} {
		file := "../../../.github/workflows/" + name
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		if !strings.Contains(string(text), command) {
			t.Errorf("%s has no step %q", name, command)
		}
		linter, err := actionlint.NewLinter(t.Output(), &actionlint.LinterOptions{})
		if err != nil {
			t.Fatal(err)
		}
		if problems, err := linter.Lint(file, text, nil); err != nil || len(problems) > 0 {
			t.Errorf("%s has %d problems: %v", name, len(problems), err)
		}
	}
}
