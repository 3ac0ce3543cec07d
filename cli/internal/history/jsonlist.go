package history

import (
	"bufio"
	"encoding/json"
	"fmt"
)

// jsonList writes an object whose first member is a list that may not fit in memory. Each item has a line.
type jsonList struct {
	out *bufio.Writer
	// name is that of the list.
	name    string
	started bool
}

func (j *jsonList) add(item any) error {
	line, err := json.Marshal(item)
	if err != nil {
		return err
	}
	if j.started {
		fmt.Fprint(j.out, ",")
	}
	j.start()
	_, err = fmt.Fprintf(j.out, "\n%s", line)
	return err
}

func (j *jsonList) start() {
	if !j.started {
		j.started = true
		fmt.Fprintf(j.out, `{%q:[`, j.name)
	}
}

// end writes the object's other members, which must be JSON. The writer keeps the error.
func (j *jsonList) end(members string) {
	j.start()
	fmt.Fprintf(j.out, "\n],%s}\n", members)
}
