package compressed

import (
	"fmt"
	"slices"

	"github.com/klauspost/compress/s2"
)

// Decoder expands the rows of one database. It is not safe for concurrent use.
type Decoder struct {
	// Find returns the row at a revision from the bucket "key" or, if it was compacted, from the bucket of bases. It
	// returns nil if neither has it. The Decoder does not retain the result.
	Find func(Revision) []byte
	// Dictionaries is how many dictionaries of up to 64 KiB are cached. The minimum is 1.
	Dictionaries int

	cache []dictionary // the most recently used first
}

type dictionary struct {
	*s2.Dict

	base  Revision
	value []byte // the content of Dict
}

// Expand appends the plain form of a row to dst. It returns an error if the row or its base is damaged or missing.
func (d *Decoder) Expand(dst, row []byte) ([]byte, error) {
	if !Is(row) {
		return append(dst, row...), nil
	}
	parsed, err := Parse(row)
	if err != nil {
		return nil, err
	}
	var base dictionary
	if parsed.Base != (Revision{}) {
		if base, err = d.dictionary(parsed.Base); err != nil {
			return nil, err
		}
	}
	return parsed.expand(dst, base.Dict)
}

// dictionary returns the dictionary of a base: the first 64 KiB of its value. A cached one is returned even if the
// row is gone.
func (d *Decoder) dictionary(base Revision) (dictionary, error) {
	at := slices.IndexFunc(d.cache, func(cached dictionary) bool { return cached.base == base })
	if at < 0 {
		value, err := load(d.Find(base))
		if err != nil {
			return dictionary{}, fmt.Errorf("base %d_%d: %w", base.Main, base.Sub, err)
		}
		at = min(len(d.cache), max(d.Dictionaries, 1)-1)
		d.cache = append(d.cache[:at], dictionary{s2.MakeDict(value, nil), base, value})
	}
	found := d.cache[at]
	copy(d.cache[1:], d.cache[:at])
	d.cache[0] = found
	return found, nil
}

// dictionarySlack is the spare capacity with which S2 uses a dictionary's bytes instead of copying them.
const dictionarySlack = 16

// load returns the content of the dictionary of a row.
func load(row []byte) ([]byte, error) {
	parsed, err := Parse(row)
	if err != nil || parsed.Base != (Revision{}) {
		return nil, errMalformed
	}
	plain := row
	if Is(row) {
		if plain, err = parsed.expand(make([]byte, 0, parsed.Size+dictionarySlack), nil); err != nil {
			return nil, err
		}
	}
	_, value, _ := split(plain)
	if len(value) < s2.MinDictSize {
		return nil, fmt.Errorf("the row is missing or has a value of only %d bytes", len(value))
	}
	if !Is(row) || len(value) > s2.MaxDictSize { // retain neither the database's memory nor a large value
		value = value[:min(len(value), s2.MaxDictSize)]
		value = append(make([]byte, 0, len(value)+dictionarySlack), value...)
	}
	return value, nil
}
