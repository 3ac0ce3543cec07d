package app

import (
	"cmp"
	"errors"
	"fmt"
	"strconv"
	"strings"
)

// leaderPriority is the pflag.Value of --leader-priority: a number, or a list for members that share their settings.
type leaderPriority struct {
	text  string
	all   int64
	byKey map[string]int64
}

func (p *leaderPriority) Type() string { return "priority" }

func (p *leaderPriority) String() string { return cmp.Or(p.text, "0") }

func (p *leaderPriority) Set(text string) error {
	if all, err := strconv.ParseInt(text, 10, 64); err == nil {
		*p = leaderPriority{text: text, all: all}
		return nil
	}
	byKey := map[string]int64{}
	for item := range strings.SplitSeq(text, ",") {
		key, number, _ := strings.Cut(item, "=")
		key = strings.TrimSpace(key)
		priority, err := strconv.ParseInt(strings.TrimSpace(number), 10, 64)
		if err != nil || key == "" {
			return errors.New("use a whole number, or a list of names or zones such as east=2,west=1")
		}
		if _, twice := byKey[key]; twice {
			return fmt.Errorf("%s is listed twice", key)
		}
		byKey[key] = priority
	}
	*p = leaderPriority{text: text, byKey: byKey}
	return nil
}

// of returns the priority of the member with this name and zone.
func (p *leaderPriority) of(name, zone string) int64 {
	for _, key := range []string{name, zone} {
		if priority, ok := p.byKey[key]; ok {
			return priority
		}
	}
	return p.all
}
