package keyfile

import "strings"

// keyBytesMax limits the sum of the keys of a nested file, in which each repeats its parents.
const keyBytesMax = BytesMax

// join returns the key of a member of a nested mapping.
func join(parent, name string) string {
	if parent == "" || strings.HasSuffix(parent, "/") {
		return parent + name
	}
	return parent + "/" + name
}

// depthMax limits the nesting of a file.
const depthMax = 100

// contents collects the entries of a file, in its order.
type contents struct {
	Options

	entries  []entry
	keyBytes int
	// sections has the line of each nested mapping, by its path.
	sections map[string]int
}

// addSection records a nested mapping. Most programs would drop the first of two that have the same path.
func (c *contents) addSection(path string, line int) error {
	if first, repeated := c.sections[path]; repeated {
		return lineError(line, "the section %q is repeated from line %d", path, first)
	}
	c.sections[path] = line
	if c.keyBytes += len(path); c.keyBytes > keyBytesMax {
		return ErrTooLarge
	}
	return nil
}

func (c *contents) add(e entry) error {
	c.entries = append(c.entries, e)
	if c.keyBytes += len(e.key); c.keyBytes > keyBytesMax {
		return ErrTooLarge
	}
	return nil
}

// checkNested returns an error unless a file may have a list or a mapping as a value, below so many others.
func (c *contents) checkNested(isList bool, depth, line int) error {
	switch {
	case isList:
		return lineError(line, "the value is a list; put it in quotes to store it as text, or give each item a name")
	case !c.Flatten:
		return lineError(line, "the value is nested; pass --flatten to join its path with slashes, "+
			"or put the value in quotes")
	case depth >= depthMax:
		return lineError(line, "the value is nested more than %d levels deep", depthMax)
	}
	return nil
}
