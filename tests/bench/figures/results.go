package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"slices"
)

// series identifies one field of the benchmark's results, for one row on one system.
type series struct{ row, system, field string }

// results holds the value of each run.
type results map[series][]float64

// read adds the numbers in one of the benchmark's result files.
func (r results) read(path string) error {
	data, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	for text := range bytes.Lines(data) {
		var fields map[string]any
		if err := json.Unmarshal(text, &fields); err != nil {
			return fmt.Errorf("%s: %w", path, err)
		}
		calls, _ := fields["call_ms"].(map[string]any)
		for name, value := range calls {
			fields["call_ms."+name] = value
		}
		for field, value := range fields {
			if number, ok := value.(float64); ok {
				s := series{fmt.Sprint(fields["row"]), fmt.Sprint(fields["system"]), field}
				r[s] = append(r[s], number)
			}
		}
	}
	return nil
}

// median returns the median of the runs, or an error if there are none.
func (r results) median(s series) (float64, error) {
	sorted := slices.Sorted(slices.Values(r[s]))
	if len(sorted) == 0 {
		return 0, fmt.Errorf("row %s has no %s for %s", s.row, s.field, s.system)
	}
	return (sorted[(len(sorted)-1)/2] + sorted[len(sorted)/2]) / 2, nil
}
