package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"

	"go.etcd.io/etcd/api/v3/mvccpb"
)

// change is one write of a recording.
type change struct {
	key, value      []byte
	deleted, leased bool
}

// readRecording returns the changes in a file of `make recording`. The README describes its format.
func readRecording(path string) ([]change, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	changes, err := decodeRecording(file)
	if err != nil {
		return nil, fmt.Errorf("recording %s: %w", path, err)
	}
	return changes, nil
}

func decodeRecording(r io.Reader) (changes []change, _ error) {
	for lines, n := json.NewDecoder(r), 1; ; n++ {
		var line struct{ Events []*mvccpb.Event }
		switch err := lines.Decode(&line); {
		case errors.Is(err, io.EOF) && len(changes) == 0:
			return nil, errors.New("it has no events")
		case errors.Is(err, io.EOF):
			return changes, nil
		case err != nil:
			return nil, fmt.Errorf("line %d: %w", n, err)
		}
		for _, event := range line.Events {
			kv := event.GetKv()
			if len(kv.GetKey()) == 0 {
				return nil, fmt.Errorf("line %d: an event has no key", n)
			}
			changes = append(changes, change{kv.GetKey(), kv.GetValue(), event.GetType() == mvccpb.Event_DELETE, kv.GetLease() != 0})
		}
	}
}

// withoutUnknownDeletes leaves out the deletions of keys that are older than the recording, which would change nothing.
func withoutUnknownDeletes(changes []change) (known []change) {
	exists := map[string]bool{}
	for _, c := range changes {
		if !c.deleted || exists[string(c.key)] {
			known = append(known, c)
		}
		exists[string(c.key)] = !c.deleted
	}
	return known
}

// finalValues returns the keys that exist after the changes, with their values.
func finalValues(changes []change) map[string][]byte {
	values := map[string][]byte{}
	for _, c := range changes {
		if values[string(c.key)] = c.value; c.deleted {
			delete(values, string(c.key))
		}
	}
	return values
}
