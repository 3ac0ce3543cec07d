package top

import (
	"bufio"
	"cmp"
	"context"
	"os"
	"slices"
	"strings"

	"github.com/mattn/go-runewidth"
	"golang.org/x/sys/unix"
	"golang.org/x/term"

	"github.com/holdfastdb/holdfast/services/base/clock"
	"github.com/holdfastdb/holdfast/services/observe/logging"
)

// refresh redraws the screen until ctx ends or the user quits. After the first success, it shows errors
// and continues.
func (s *source) refresh(ctx context.Context, screen *os.File) error {
	const home = "\x1b[H\x1b[2J"
	ctx, quit := context.WithCancel(ctx)
	defer quit()
	defer func() { _, _ = screen.WriteString("\r\x1b[K") }() // clears the last line for the shell
	defer watchKeys(os.Stdin, quit)()
	for first := true; ; first = false {
		var lines []string
		switch r, err := s.report(ctx); {
		case ctx.Err() != nil:
			return nil // quitting is the normal end
		case err != nil && first:
			return err
		case err != nil:
			lines = []string{logging.EscapeKey(err.Error())}
		default:
			width, height, _ := term.GetSize(int(screen.Fd()))                  // 0 if unknown
			lines = r.fit(int(s.rows), cmp.Or(width, 80), cmp.Or(height, 24)-1) // the last line says how to quit
		}
		if _, err := screen.WriteString(home + strings.Join(lines, "\r\n") + "\r\nPress q to quit. "); err != nil {
			return err
		}
		_ = clock.Pause(ctx, refreshInterval) // the next round checks ctx
	}
}

// fit returns at most height lines of at most width columns. It leaves out rows and trace IDs before it
// cuts off text.
func (r *report) fit(rows, width, height int) []string {
	render := func(traces bool) []string { return strings.Split(strings.TrimSpace(r.tables(rows, traces)), "\n") }
	for rows > 1 && len(render(true)) > height {
		rows--
	}
	lines := render(true)
	if slices.ContainsFunc(lines, func(line string) bool { return runewidth.StringWidth(line) > width }) {
		lines = render(false)
	}
	return convert(first(lines, height), func(line string) string { return runewidth.Truncate(line, width, "...") })
}

// watchKeys calls quit when q or Ctrl-C is pressed, if keyboard is a terminal. The caller must call restore
// and then exit, because the pending read cannot be cancelled.
func watchKeys(keyboard *os.File, quit func()) (restore func()) {
	const ctrlC = 3
	fd := int(keyboard.Fd())
	if group, err := unix.IoctlGetInt(fd, unix.TIOCGPGRP); err == nil && group != unix.Getpgrp() {
		return func() {} // the terminal would stop a background process that changes its mode
	}
	before, err := term.MakeRaw(fd)
	if err != nil {
		return func() {}
	}
	go func() {
		defer quit()
		for keys := bufio.NewReader(keyboard); ; {
			if key, err := keys.ReadByte(); err != nil || key == 'q' || key == ctrlC {
				return
			}
		}
	}()
	return func() { _ = term.Restore(fd, before) } // fails only if the terminal has gone
}
