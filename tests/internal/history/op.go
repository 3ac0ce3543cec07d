package history

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
)

// Target is the field of a key that a Compare tests.
type Target int

// The targets. Each is compared for equality.
const (
	CompareValue Target = iota
	CompareMod
	CompareCreate
	CompareVersion
)

// Compare is one condition of a transaction: the target of the key equals Value or Number.
type Compare struct {
	Key    string
	Target Target
	Value  string
	Number int64
}

// ActionKind is the type of an Action.
type ActionKind int

// The kinds.
const (
	Range ActionKind = iota
	Put
	Delete
)

// Action is one request on keys.
type Action struct {
	Kind ActionKind
	Key  string
	End  string // end of the range [Key, End); empty for a single key
	// Value and Lease apply to a Put.
	Value string
	Lease int64
	// Prev requests the previous values from a Put or Delete.
	Prev bool
}

// Request is an operation as submitted: Then runs if all Compares hold, otherwise Else. A
// non-transactional request has one action in Then and no Compares.
type Request struct {
	Txn      bool
	Compares []Compare
	Then     []Action
	Else     []Action
	// Serializable and Revision (0 for the latest) apply to a single Range.
	Serializable bool
	Revision     int64
}

// Writes reports whether the request may modify the key space.
func (r *Request) Writes() bool {
	writes := func(a Action) bool { return a.Kind != Range }
	return slices.ContainsFunc(r.Then, writes) || slices.ContainsFunc(r.Else, writes)
}

// values returns the values that the request may put.
func (r *Request) values() (out []string) {
	for _, a := range slices.Concat(r.Then, r.Else) {
		if a.Kind == Put {
			out = append(out, a.Value)
		}
	}
	return out
}

// String returns a short description of the request.
func (r *Request) String() string {
	var b strings.Builder
	if r.Serializable {
		b.WriteString("serializable ")
	}
	if r.Revision != 0 {
		fmt.Fprintf(&b, "at %d ", r.Revision)
	}
	if r.Txn {
		fmt.Fprintf(&b, "if %v then %v else %v", r.Compares, r.Then, r.Else)
	} else {
		fmt.Fprintf(&b, "%v", r.Then)
	}
	return b.String()
}

// String returns a short description of the action.
func (a Action) String() string {
	keys := a.Key
	if a.End != "" {
		keys = fmt.Sprintf("[%s,%s)", a.Key, a.End)
	}
	switch a.Kind {
	case Put:
		return fmt.Sprintf("put %s=%s", keys, brief(a.Value))
	case Delete:
		return "delete " + keys
	default:
		return "range " + keys
	}
}

// String returns a short description of the condition.
func (c Compare) String() string {
	if c.Target == CompareValue {
		return fmt.Sprintf("%s is %q", c.Key, brief(c.Value))
	}
	return fmt.Sprintf("%s of %s is %d", [...]string{"", "mod", "create", "version"}[c.Target], c.Key, c.Number)
}

// brief truncates a long value for printing.
func brief(value string) string {
	const most = 40
	if len(value) > most {
		return fmt.Sprintf("%s...(%d bytes)", value[:most], len(value))
	}
	return value
}

// KV is a key with its value and metadata.
type KV struct {
	Key, Value                    string
	Create, Mod, Version, LeaseID int64
}

// String returns a short description of the key.
func (kv KV) String() string {
	return fmt.Sprintf("%s=%s(create %d mod %d version %d lease %x)", kv.Key, brief(kv.Value), kv.Create, kv.Mod, kv.Version, kv.LeaseID)
}

// Result is the result of one Action: the keys of a Range, or the previous values of a Put or
// Delete that requested them.
type Result struct {
	KVs   []KV
	Count int64 // keys in the range, or deleted
}

// Response is the response to a Request.
type Response struct {
	Revision  int64 // header revision
	Succeeded bool  // all Compares held
	Results   []Result
}

func (r Response) equal(other Response) bool {
	return r.Revision == other.Revision && r.Succeeded == other.Succeeded &&
		slices.EqualFunc(r.Results, other.Results, func(a, b Result) bool { return a.Count == b.Count && slices.Equal(a.KVs, b.KVs) })
}

// Outcome says whether an operation took effect, as far as the client knows.
type Outcome int

// The outcomes.
const (
	Done    Outcome = iota
	NotDone         // the error guarantees that it had no effect
	Unknown
)

// Op is one operation of one client.
type Op struct {
	Client  string // one client's operations are sequential
	Request Request
	// Call and Return are offsets from a start time shared by all clients of the record.
	Call, Return time.Duration
	Outcome      Outcome
	Response     Response // if Done
	Err          string   // if not
	Code         codes.Code
	// Conn identifies the connection that carried the whole operation. Connections are numbered per
	// client from 1; 0 means unknown.
	Conn int64
}

// String returns a one-line description of the operation.
func (o *Op) String() string {
	end := fmt.Sprintf("%d %t %v", o.Response.Revision, o.Response.Succeeded, o.Response.Results)
	if o.Outcome != Done {
		end = o.Err
	}
	return fmt.Sprintf("%s [%v, %v] %v -> %s", o.Client, o.Call.Round(time.Microsecond), o.Return.Round(time.Microsecond), &o.Request, end)
}
