package progress

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"os"
	"strings"

	"golang.org/x/term"
)

// Confirm writes a question to out, and returns nil if the operator answers yes before ctx ends. Otherwise it
// returns declined. If standard input is not a terminal, it asks nothing and returns noTerminal.
func Confirm(ctx context.Context, out io.Writer, question string, declined, noTerminal error) error {
	if !term.IsTerminal(int(os.Stdin.Fd())) {
		return noTerminal
	}
	fmt.Fprint(out, question, " [y/N] ")
	answers := make(chan string, 1)
	go func() { // ends with the process if the wait is interrupted
		line, _ := bufio.NewReader(os.Stdin).ReadString('\n')
		answers <- strings.ToLower(strings.TrimSpace(line))
	}()
	select {
	case answer := <-answers:
		if answer == "y" || answer == "yes" {
			return nil
		}
	case <-ctx.Done():
	}
	return declined
}
