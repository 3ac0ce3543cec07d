package history

import "fmt"

// Violation is a guarantee that the record shows to be broken.
type Violation struct {
	// Check names the check that failed, for example "watch" or "lease".
	Check string
	Text  string
}

// String returns a one-line description of the violation.
func (v Violation) String() string { return v.Check + ": " + v.Text }

// violationsMax limits the violations that one check reports.
const violationsMax = 8

// findings collects the violations of one check.
type findings struct {
	check string
	all   []Violation
}

func (f *findings) add(format string, args ...any) {
	if len(f.all) < violationsMax {
		f.all = append(f.all, Violation{f.check, fmt.Sprintf(format, args...)})
	}
}

func (f *findings) full() bool { return len(f.all) >= violationsMax }
