package kubernetes

import (
	"fmt"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
)

// checkChanges returns an error unless seen is in order, has no gap or repetition for any object, and
// includes every acknowledged write. No object may have existed before seen begins.
func checkChanges(seen, acknowledged []change) error {
	objects, found := map[string]metadata{}, map[change]bool{}
	for i, c := range seen {
		if i > 0 && c.Object.ResourceVersion <= seen[i-1].Object.ResourceVersion {
			return fmt.Errorf("the resource version does not rise: %+v follows %+v", c, seen[i-1])
		}
		previous := objects[c.Object.Name]
		if !follows(c, previous) {
			return fmt.Errorf("a change is missing or repeated: %+v follows %+v", c, previous)
		}
		objects[c.Object.Name] = c.Object
		if c.Type == deleted {
			delete(objects, c.Object.Name)
			c.Object = previous // as its writer knows it
		}
		found[c] = true
	}
	for _, c := range acknowledged {
		if !found[c] {
			return fmt.Errorf("an acknowledged write is missing: %+v", c)
		}
	}
	return nil
}

// follows reports whether c can be the next change of an object. previous is zero if it does not exist.
func follows(c change, previous metadata) bool {
	writes, before := c.Object.Annotations.Writes, previous.Annotations.Writes
	if c.Type == deleted {
		return writes == before
	}
	return writes == before+1 && (c.Type == added) == (before == 0)
}

func TestCheckChanges(t *testing.T) {
	at := func(version int64, kind, name string, writes int) change {
		return change{kind, metadata{name, version, annotations{writes}}}
	}
	all := []change{at(1, added, "a", 1), at(2, added, "b", 1), at(3, modified, "a", 2), at(4, deleted, "a", 2), at(5, added, "a", 1)}
	acknowledged := []change{all[0], all[1], at(3, deleted, "a", 2)} // the outcome of the others is unknown
	without := func(i int) []change { return slices.Delete(slices.Clone(all), i, i+1) }

	require.NoError(t, checkChanges(all, acknowledged))
	for name, test := range map[string]struct {
		seen []change
		want string
	}{
		"reordered":       {[]change{all[1], all[0]}, "does not rise"},
		"repeated":        {[]change{all[0], all[0]}, "does not rise"},
		"applied twice":   {append(all[:3:3], at(4, modified, "a", 2)), "missing or repeated"},
		"missed creation": {without(0), "missing or repeated"},
		"missed update":   {without(2), "missing or repeated"},
		"missed deletion": {without(3), "missing or repeated"},
		"missed object":   {without(1), "acknowledged write is missing"},
		"missed end":      {all[:3], "acknowledged write is missing"},
	} {
		require.ErrorContains(t, checkChanges(test.seen, acknowledged), test.want, name)
	}
}
