package progress

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"golang.org/x/term"
)

// ErrNoTerminal is returned by Confirm if standard input is not a terminal.
var ErrNoTerminal = errors.New("standard input is not a terminal")

// Confirm writes a question to out, and reports whether the operator answered yes before ctx ended.
func Confirm(ctx context.Context, out io.Writer, question string) (bool, error) {
	if !term.IsTerminal(int(os.Stdin.Fd())) {
		return false, ErrNoTerminal
	}
	fmt.Fprint(out, question, " [y/N] ")
	answers := make(chan string, 1)
	go func() { // ends with the process if the wait is interrupted
		line, _ := bufio.NewReader(os.Stdin).ReadString('\n')
		answers <- strings.ToLower(strings.TrimSpace(line))
	}()
	select {
	case answer := <-answers:
		return answer == "y" || answer == "yes", nil
	case <-ctx.Done():
		return false, nil
	}
}
