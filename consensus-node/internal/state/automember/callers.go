package automember

import (
	"fmt"
	"slices"
)

// The limits of Callers. Clusters are far smaller.
const callersMax, callerURLsMax, urlBytesMax = 16, 8, 512

// Callers are the peer URLs of each process with data that has contacted an empty one. The methods do not modify
// their receiver.
type Callers [][]string

// With returns the callers and one more. added is false if that is known already or exceeds a limit; the others then
// prevent a bootstrap, and a caller that is still there calls again.
func (c Callers) With(urls []string) (_ Callers, added bool) {
	urls = slices.DeleteFunc(slices.Compact(slices.Sorted(slices.Values(urls))), func(url string) bool { return len(url) > urlBytesMax })
	urls = urls[:min(len(urls), callerURLsMax)]
	if len(urls) == 0 || len(c) >= callersMax || slices.ContainsFunc(c, func(known []string) bool { return slices.Equal(known, urls) }) {
		return c, false
	}
	return append(slices.Clone(c), urls), true
}

// WithoutEmpty returns the callers that may still have data.
func (c Callers) WithoutEmpty(reports Reports) Callers {
	return slices.DeleteFunc(slices.Clone(c), func(urls []string) bool { return reports.best(urls).empty() })
}

// wait returns why the callers prevent a bootstrap, when none answers as a member.
func (c Callers) wait(reports Reports, joinStatePath string) string {
	state := "has data but is not running as a member yet"
	if reports.best(c[0]).InspectResponse == nil {
		state = "does not answer and may have data"
	}
	return fmt.Sprintf("the member at %v has contacted this process, and %s: start it or, to start an empty cluster without its data, "+
		"stop this process and delete %s", c[0], state, joinStatePath)
}

// Preferring returns only the reports of urls if they lead to a leader, and otherwise all. A caller of another cluster
// thus cannot keep a process from joining the one that it lists.
func (r Reports) Preferring(urls []string) Reports {
	preferred := Reports{}
	for _, url := range urls {
		preferred[url] = r[url]
	}
	if leader, _ := preferred.Leader(); leader != nil {
		return preferred
	}
	return r
}
