package config

import (
	"bytes"
	"encoding/json"
	"errors"
	"io/fs"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/pflag"
	"sigs.k8s.io/yaml"
)

// fromFile reads the configuration file, a YAML mapping from flag names to values. A key without a
// value is ignored, because etcd's sample file lists every key.
func (s *Set) fromFile(name string, read func(string) ([]byte, error)) ([]setting, error) {
	data, err := read(name)
	if err != nil {
		if path, ok := errors.AsType[*fs.PathError](err); ok {
			err = path.Err
		}
		return nil, bad("cannot read the configuration file %s: %s", name, err)
	}
	values, err := decode(data)
	if err != nil {
		return nil, bad("the configuration file %s is not valid YAML: %s", name, flatten(err.Error()))
	}
	var settings []setting
	for _, key := range slices.Sorted(maps.Keys(values)) {
		flag := s.all.Lookup(key)
		if flag == nil || key == flagConfigFile || askedFor(key) {
			return nil, bad("unknown key %s in the configuration file %s (keys are flag names; see --help)", key, name)
		}
		if values[key] == nil {
			continue
		}
		var more []setting
		if section := tlsSections()[key]; section != nil && !s.isEtcds(s.all.Lookup(section["cert-file"])) {
			more, err = s.fromSection(section, values[key], key, name)
		} else {
			more, err = s.fromKey(flag, values[key], key, name)
		}
		if err != nil {
			return nil, err
		}
		settings = append(settings, more...)
	}
	return settings, nil
}

// fromKey returns the settings for one key of a file.
func (s *Set) fromKey(flag *pflag.Flag, value any, key, file string) ([]setting, error) {
	if s.isEtcds(flag) {
		return etcdKey(flag, value, "key "+key, " in "+file), nil
	}
	text, ok := scalar(value, flag.Value.Type() == "duration")
	if entries, isList := value.([]any); isList && flag.Value.Type() == listType {
		text, ok = joinScalars(entries)
	}
	if !ok {
		return nil, bad("key %s in %s must be one value, not a list or a mapping", key, file)
	}
	return []setting{{flag, text, "key " + key + " in " + file}}, nil
}

// fromSection returns the settings for a nested mapping. flags maps its keys to flag names.
func (s *Set) fromSection(flags map[string]string, value any, section, file string) ([]setting, error) {
	values, ok := value.(map[string]any)
	if !ok {
		return nil, bad("key %s in %s must be a mapping", section, file)
	}
	var settings []setting
	for _, key := range slices.Sorted(maps.Keys(values)) {
		flag := s.all.Lookup(flags[key])
		if flag == nil {
			return nil, bad("unknown key %s.%s in the configuration file %s: the keys are %s",
				section, key, file, strings.Join(slices.Sorted(maps.Keys(flags)), ", "))
		}
		if values[key] == nil {
			continue
		}
		more, err := s.fromKey(flag, values[key], section+"."+key, file)
		if err != nil {
			return nil, err
		}
		settings = append(settings, more...)
	}
	return settings, nil
}

// joinScalars converts a YAML list to flag syntax and reports whether all entries are scalars.
func joinScalars(entries []any) (text string, ok bool) {
	texts, ok := make([]string, len(entries)), true
	for i, entry := range entries {
		var isScalar bool
		texts[i], isScalar = scalar(entry, false)
		ok = ok && isScalar
	}
	return strings.Join(texts, ","), ok
}

// decode parses YAML, keeping numbers as json.Number. A duplicate key is an error.
func decode(data []byte) (map[string]any, error) {
	asJSON, err := yaml.YAMLToJSONStrict(data)
	if err != nil {
		return nil, err
	}
	decoder := json.NewDecoder(bytes.NewReader(asJSON))
	decoder.UseNumber()
	var values map[string]any
	if err := decoder.Decode(&values); err != nil {
		return nil, errors.New("the top level must be a mapping from keys to values")
	}
	return values, nil
}

// scalar converts a YAML value to flag syntax and reports whether it is a scalar. As in etcd, a
// duration without a unit is in nanoseconds.
func scalar(value any, duration bool) (string, bool) {
	switch v := value.(type) {
	case string:
		return v, true
	case bool:
		if v {
			return "true", true
		}
		return "false", true
	case json.Number:
		if duration {
			return v.String() + "ns", true
		}
		return v.String(), true
	}
	return "", false
}

// etcdKey returns the settings for a key that only etcd has. Its value may also be a list, or a
// mapping of options that are disabled when zero.
func etcdKey(flag *pflag.Flag, value any, key, in string) []setting {
	switch v := value.(type) {
	case []any:
		text, _ := joinScalars(v)
		return []setting{{flag, text, key + in}}
	case map[string]any:
		var settings []setting
		for _, name := range slices.Sorted(maps.Keys(v)) {
			switch v[name] {
			case nil, false, "", json.Number("0"):
			default:
				settings = append(settings, etcdKey(flag, v[name], key+"."+name, in)...)
			}
		}
		return settings
	}
	text, _ := scalar(value, flag.Value.Type() == "duration")
	return []setting{{flag, text, key + in}}
}

// flatten joins text into one line.
func flatten(text string) string { return strings.Join(strings.Fields(text), " ") }
