package history

import (
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/prometheus/common/model"
)

// When is a point in the past as a user names it. The zero value is the present.
type When struct {
	// Revision is 0 if the point is a time.
	Revision int64
	// Time is the instant by this machine's clock.
	Time time.Time
	// Ago is set if Time was given as a duration, so that a cluster can use its own clock instead.
	Ago time.Duration
	// WholeSecond is set if Time was given in whole seconds, as lists of changes print it. The point is
	// then the end of that second, so that it includes each change that is listed with that time.
	WholeSecond bool
	// Yesterday is set if a time of day was taken for yesterday's, because it is still ahead today.
	Yesterday bool
}

// End returns the last instant that a time includes.
func (w When) End() time.Time {
	if w.WholeSecond {
		return w.Time.Add(time.Second - 1)
	}
	return w.Time
}

// WhenForms describes the input of ParseWhen, for help and errors.
const WhenForms = `a revision, a duration such as 10m, or a time such as 14:05, "yesterday 14:05", "2026-01-31 14:05" or RFC 3339`

// ParseWhen reads a revision, a duration before now, or a time. A time without a zone is in that of now. One
// without a date or year is the latest such time that is not after now, and a date alone is the start of that day.
func ParseWhen(text string, now time.Time) (When, error) {
	text = strings.Join(strings.Fields(text), " ")
	if revision, err := strconv.ParseInt(text, 10, 64); err == nil {
		if revision < 1 {
			return When{}, errors.New("a revision must be at least 1")
		}
		return When{Revision: revision}, nil
	}
	if ago, err := ParseDuration(shortenUnits(lowerWords(text))); err == nil {
		if ago <= 0 {
			return When{}, errors.New("a duration counts back from now, and must be positive")
		}
		return When{Time: now.Add(-ago), Ago: ago}, nil
	}
	named := strings.NewReplacer("12 NOON", "12:00", "NOON", "12:00", "12 MIDNIGHT", "0:00", "MIDNIGHT", "0:00")
	return parseTime(named.Replace(strings.ToUpper(text)), now)
}

var word = regexp.MustCompile(`^A |[A-Za-z]{2,}`)

// lowerWords leaves single letters alone, because 1M may be meant as a month.
func lowerWords(text string) string { return word.ReplaceAllStringFunc(text, strings.ToLower) }

// ParseDuration is like time.ParseDuration, and also accepts days and weeks, as in 7d.
func ParseDuration(text string) (time.Duration, error) {
	parsed, err := time.ParseDuration(text)
	if long, longErr := model.ParseDuration(text); err != nil && longErr == nil {
		return time.Duration(long), nil
	}
	return parsed, err
}

var longUnit = regexp.MustCompile(`(\d) ?(?:(s)ec(?:ond)?|(m)in(?:ute)?|(h)(?:ou)?r|(d)ay|(w)eek)s?\b`)

var numberWords = map[string]int{
	"a": 1, "an": 1, "one": 1, "two": 2, "three": 3, "four": 4, "five": 5, "six": 6, "seven": 7, "eight": 8, "nine": 9,
	"ten": 10, "fifteen": 15, "twenty": 20, "thirty": 30, "forty": 40, "fifty": 50, "sixty": 60,
}

// shortenUnits turns "one hour 10 minutes ago" into "1h10m". Only the first number may be a word.
func shortenUnits(text string) string {
	if first, rest, _ := strings.Cut(text, " "); numberWords[first] != 0 {
		text = fmt.Sprint(numberWords[first], " ", rest)
	}
	text = longUnit.ReplaceAllString(strings.TrimSuffix(text, " ago"), "$1$2$3$4$5$6")
	return unitGap.ReplaceAllString(text, "$1$2")
}

var (
	unitGap = regexp.MustCompile(`([a-z]) (\d)`)
	// timeOfDay matches the clock time within a date, and the zone that follows it.
	timeOfDay = regexp.MustCompile(`(?:^|T| AT | )(\d\d?:\d\d(?::\d\d(?:[.,]\d+)?)?(?: ?[AP]M)?|\d\d? ?[AP]M)` +
		`(?: ?(?:([+-]\d\d(?::?\d\d)?)(?: [A-Z]{3,5})?|([A-Z]+)))?( |$)`)
	weekday = regexp.MustCompile(`^(MON|TUE|WED|THU|FRI|SAT|SUN)[A-Z]* `)

	errNotATime = errors.New("must be " + WhenForms)
)

// parseTime reads a date and a time of day in upper case, in either order. One of them may be missing.
func parseTime(text string, now time.Time) (When, error) {
	var clock time.Time
	match := timeOfDay.FindStringSubmatch(text)
	if match != nil {
		var ok bool
		if clock, ok = parseAny(strings.ReplaceAll(match[1], " ", ""), "15:04:05", "15:04", "3:04:05PM", "3:04PM", "3PM"); !ok {
			return When{}, errNotATime
		}
		rest := " "
		if name := match[3]; name != "" && relativeDays(name, now) != nil {
			rest = " " + name + " "
		} else if zone, err := parseZone(match[2], name, now); err == nil {
			now = now.In(zone)
		} else {
			return When{}, err
		}
		text = strings.Replace(text, match[0], rest, 1)
	}
	date := strings.Join(strings.Fields(strings.ReplaceAll(text, ",", " ")), " ")
	days := candidateDays(date, match != nil, now)
	if len(days) == 0 {
		return When{}, errNotATime
	}
	day := days[0]
	if len(days) > 1 && combine(day, clock, now.Location()).After(now) {
		day = days[1]
	}
	at := combine(day, clock, now.Location())
	if at.Day() != day.Day() || at.Year() < 1970 || at.Year() > 9000 {
		return When{}, errNotATime
	}
	if name := weekday.FindStringSubmatch(date); name != nil && !strings.EqualFold(name[1], at.Format("Mon")) {
		return When{}, fmt.Errorf("%s is a %s", at.Format(time.DateOnly), at.Weekday())
	}
	if match != nil && !unambiguous(at, clock) {
		return When{}, errors.New("the clocks were changed then, so that time occurred twice or never: " +
			"add its offset, such as +01:00")
	}
	return When{
		Time:        at,
		WholeSecond: match != nil && strings.Count(match[1], ":") == 2 && !strings.ContainsAny(match[1], ".,"),
		Yesterday:   date == "" && !day.Equal(now),
	}, nil
}

// relativeDays is candidateDays for no date, for "today" and "yesterday", and for a day of the week.
func relativeDays(date string, now time.Time) []time.Time {
	yesterday := now.AddDate(0, 0, -1)
	const week = 7
	latest := now
	name, beforeToday := strings.CutPrefix(date, "LAST ")
	if beforeToday {
		latest = yesterday
	}
	for back := range week {
		day := latest.AddDate(0, 0, -back)
		if len(name) >= len("MON") && strings.HasPrefix(strings.ToUpper(day.Weekday().String()), name) {
			return []time.Time{day, day.AddDate(0, 0, -week)}
		}
	}
	return map[string][]time.Time{"": {now, yesterday}, "TODAY": {now}, "YESTERDAY": {yesterday}}[date]
}

// candidateDays returns the day that a date means, followed by the one to take if the first gives a future
// time. A day that is relative to now needs a time of day.
func candidateDays(date string, hasClock bool, now time.Time) []time.Time {
	if days := relativeDays(date, now); hasClock && days != nil {
		return days
	}
	date = weekday.ReplaceAllString(date, "")
	// Numbers that end with the year are left out: 01/02/2026 is January in some countries and February in others.
	named := []string{"Jan 2 2006", "January 2 2006", "2 Jan 2006", "2 January 2006"}
	if day, ok := parseAny(date, append(named, "2006-1-2", "2006/1/2")...); ok {
		return []time.Time{day}
	}
	var days []time.Time
	for _, year := range []int{now.Year(), now.Year() - 1} {
		if day, ok := parseAny(fmt.Sprint(date, " ", year), named...); ok {
			days = append(days, day)
		}
	}
	return days
}

// parseZone returns the zone with an offset or a name, or that of now if both are empty. Abbreviations are not
// unique, so it knows only those of UTC and the one that now has.
func parseZone(offset, name string, now time.Time) (*time.Location, error) {
	local, seconds := now.Zone()
	switch {
	case offset != "":
		t, ok := parseAny(offset, "-07:00", "-0700", "-07")
		if !ok {
			return nil, errNotATime
		}
		_, seconds = t.Zone()
		return time.FixedZone("", seconds), nil
	case name == "":
		return now.Location(), nil
	case name == "Z", name == "UTC", name == "GMT":
		return time.UTC, nil
	case name == local:
		return time.FixedZone(local, seconds), nil
	}
	return nil, fmt.Errorf("the time zone %s is unknown: use an offset, such as +01:00", name)
}

func parseAny(text string, layouts ...string) (time.Time, bool) {
	for _, layout := range layouts {
		if t, err := time.Parse(layout, text); err == nil {
			return t, true
		}
	}
	return time.Time{}, false
}

func combine(day, clock time.Time, zone *time.Location) time.Time {
	return time.Date(day.Year(), day.Month(), day.Day(), clock.Hour(), clock.Minute(), clock.Second(), clock.Nanosecond(), zone)
}

// unambiguous reports whether at is the only instant of its day at which its zone's clocks showed clock.
func unambiguous(at, clock time.Time) bool {
	shows := func(t time.Time) bool { return t.Format(time.TimeOnly) == clock.Format(time.TimeOnly) }
	_, offset := at.Zone()
	for _, days := range []int{-1, 1} {
		if _, other := at.AddDate(0, 0, days).Zone(); other != offset && shows(at.Add(time.Duration(offset-other)*time.Second)) {
			return false
		}
	}
	return shows(at)
}

// FormatTime returns a time in this machine's zone, in a form that ParseWhen accepts.
func FormatTime(t time.Time) string { return t.Local().Format("2006-01-02 15:04:05 -07:00") }

// Explain returns a sentence that says what a time was understood to mean, or "" if the point is not a time.
func (p Point) Explain() string {
	if p.Time.IsZero() {
		return ""
	}
	at := FormatTime(p.Time)
	if !p.WholeSecond { // without its fraction it would mean the end of its second
		at = p.Time.Local().Format("2006-01-02 15:04:05.000 -07:00")
	}
	text := fmt.Sprintf("At %s the cluster was at revision %d.", at, p.Revision)
	if p.SameSecond > 0 {
		text += fmt.Sprintf(" Times are exact to about a second, so it may have reached revision %d.", p.Revision+p.SameSecond)
	}
	return text
}
