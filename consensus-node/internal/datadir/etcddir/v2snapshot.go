package etcddir

import (
	"encoding/json"
	"fmt"
	"io"
	"strings"
	"time"
)

// v2Node is a key in a snapshot file.
type v2Node struct {
	path, value string
	expireTime  time.Time
}

// readV2Keys returns the keys of a v2 store in JSON, by path. It reads one value at a time, and drops
// those of clients' keys, which a conversion only counts.
func readV2Keys(store io.Reader) (map[string]*v2Node, error) {
	decoder, keys := json.NewDecoder(store), map[string]*v2Node{}
	_, err := readObject(decoder, func(name string) error {
		if name == "Root" {
			return readV2Node(decoder, keys)
		}
		return skipValue(decoder)
	})
	return keys, err
}

// readV2Node adds the keys at and below the next node to keys.
func readV2Node(decoder *json.Decoder, keys map[string]*v2Node) error {
	node, isDirectory := &v2Node{}, false
	found, err := readObject(decoder, func(name string) (err error) {
		switch name {
		case "Path":
			return decoder.Decode(&node.path)
		case "Value":
			return decoder.Decode(&node.value)
		case "ExpireTime":
			return decoder.Decode(&node.expireTime)
		case "Children":
			isDirectory, err = readObject(decoder, func(string) error { return readV2Node(decoder, keys) })
			return err
		}
		return skipValue(decoder)
	})
	if strings.HasPrefix(node.path, v2Keys+"/") {
		node.value = ""
	}
	if found && !isDirectory {
		keys[node.path] = node
	}
	return err
}

// readObject reads an object or null, and reports which. readValue must read the value of the named field.
func readObject(decoder *json.Decoder, readValue func(name string) error) (isObject bool, _ error) {
	token, err := decoder.Token()
	if err != nil || token == nil {
		return false, err
	}
	if token != json.Delim('{') {
		return false, fmt.Errorf("expected an object before offset %d", decoder.InputOffset())
	}
	for decoder.More() {
		if token, err = decoder.Token(); err != nil {
			return false, err
		}
		name, _ := token.(string) // the decoder accepts nothing else here
		if err := readValue(name); err != nil {
			return false, err
		}
	}
	_, err = decoder.Token()
	return true, err
}

// skipValue reads the next value. The store's history of events has up to 1,000 of clients' values.
func skipValue(decoder *json.Decoder) error {
	for depth := 0; ; {
		token, err := decoder.Token()
		switch token {
		case json.Delim('{'), json.Delim('['):
			depth++
		case json.Delim('}'), json.Delim(']'):
			depth--
		}
		if err != nil || depth == 0 {
			return err
		}
	}
}
