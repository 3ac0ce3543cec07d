package console

import (
	"bytes"
	"context"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strings"

	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/holdfastdb/holdfast/proxy/internal/web/jsondepth"
	"github.com/holdfastdb/holdfast/services/cluster/history"
	"github.com/holdfastdb/holdfast/services/data/kubernetes"
)

// draft is the current value of a key, as the editor opens it.
type draft struct {
	Key shown `json:"key"`
	// Revision is the key's last change, or 0 if it does not exist.
	Revision int64 `json:"revision,string"`
	// Text is the exact value. It is withheld if the value is a hidden Secret, or if Refusal says why it cannot be edited.
	Text    string `json:"text"`
	Hidden  bool   `json:"hidden,omitempty"`
	Refusal string `json:"refusal,omitempty"`
}

// draft opens a key for a change. The contents of a Secret need the parameter reveal.
func (c console) draft(ctx context.Context, r *http.Request) (any, error) {
	key, err := keyParameter(r, "key")
	if err != nil {
		return nil, err
	}
	now, err := c.readKey(ctx, key, current)
	if err != nil {
		return nil, err
	}
	d := draft{Key: showKey(key), Revision: now.GetModRevision(), Refusal: whyNotEditable(now.GetValue())}
	if d.Hidden = preview(now.GetValue()).Hidden && !r.URL.Query().Has("reveal"); !d.Hidden && d.Refusal == "" {
		d.Text = string(now.GetValue())
	}
	return d, nil
}

func (c console) readKey(ctx context.Context, key []byte, revision int64) (*mvccpb.KeyValue, error) {
	values, err := c.past().Get(ctx, [][]byte{key}, revision)
	if err != nil {
		return nil, explainPast(err)
	}
	return values[0], nil
}

// whyNotEditable returns "" if a browser's text field can hold the value without changing it, and a preview can show all of it.
func whyNotEditable(value []byte) string {
	crlf := bytes.Count(value, []byte("\r\n"))
	switch object := kubernetes.Parse(value); {
	case show(value, 0, inValue).Binary, object != nil && object.Encryption != nil:
		return "a binary or encrypted value can be restored but not edited"
	case len(value) > valueBytesMax:
		return fmt.Sprintf("a value of more than %d KiB cannot be edited in the console: use etcdctl", valueBytesMax>>10)
	case bytes.Count(value, []byte("\r")) != crlf, crlf > 0 && bytes.Count(value, []byte("\n")) != crlf:
		return "a browser would change the mixed line endings of this value: use etcdctl"
	}
	return ""
}

// edit is a request to change one key. It sets exactly one of Text, Restore and Delete.
type edit struct {
	// Key is in hexadecimal. Opened is the Revision of the draft that the user saw.
	Key    string `json:"key"`
	Opened int64  `json:"opened,string"`

	Text *string `json:"text"`
	// Restore is the revision whose value and lease the key gets back.
	Restore int64 `json:"restore,string"`
	Delete  bool  `json:"delete"`

	// Save makes the change. Without it the response is only a preview.
	Save   bool `json:"save"`
	Reveal bool `json:"reveal"`
}

// editResult compares the opened value with the new one or, after a conflict, with the current one.
type editResult struct {
	comparison
	Saved    bool `json:"saved,omitempty"`
	Conflict bool `json:"conflict,omitempty"`
	// Revision is the key's last change after a conflict, or 0 if it was deleted.
	Revision int64 `json:"revision,string"`
	// Leased is set if the new value has a lease.
	Leased bool `json:"leased,omitempty"`
	// Warning says why the change may be a mistake. It does not prevent the change.
	Warning string `json:"warning,omitempty"`
}

func invalid(format string, args ...any) error {
	return status.Errorf(codes.InvalidArgument, format, args...)
}

func parseEdit(r *http.Request) (e edit, key []byte, err error) {
	decoder := json.NewDecoder(jsondepth.Limit(r.Body))
	decoder.DisallowUnknownFields()
	if err := decoder.Decode(&e); err != nil {
		return e, nil, invalid("the change is not readable: %v", err)
	}
	if key, err = hex.DecodeString(e.Key); err != nil || len(key) == 0 {
		return e, nil, invalid("the key must not be empty, and must be valid if it is given in hexadecimal")
	}
	actions := 0
	for _, set := range []bool{e.Text != nil, e.Restore != 0, e.Delete} {
		if set {
			actions++
		}
	}
	if actions != 1 || min(e.Opened, e.Restore) < 0 {
		return e, nil, invalid("a change needs exactly one of text, restore and delete, and no negative revision")
	}
	return e, key, nil
}

// edit previews or makes a change to one key. It changes nothing if the key is no longer as it was opened.
func (c console) edit(ctx context.Context, r *http.Request) (any, error) {
	e, key, err := parseEdit(r)
	if err != nil {
		return nil, err
	}
	now, err := c.readKey(ctx, key, current)
	if err != nil {
		return nil, err
	}
	if now.GetModRevision() != e.Opened {
		return c.conflict(ctx, key, e)
	}
	to, err := c.target(ctx, key, e, now)
	if err != nil {
		return nil, err
	}
	result := editResult{comparison: compare(key, now, to, e.Reveal), Revision: e.Opened, Leased: to.GetLease() != 0}
	if e.Text != nil {
		result.Warning = brokenJSON(now.GetValue(), to.GetValue())
	} else if now.GetLease() != 0 || to.GetLease() != 0 {
		result.Warning = "This key has or had a lease. " +
			"If it is a lock, an election or a registration, the change can break it."
	}
	if e.Save {
		if result.Saved, err = c.commit(ctx, history.Difference{Then: to, Now: now}); err == nil && !result.Saved {
			return c.conflict(ctx, key, e)
		}
	}
	return result, err
}

// commit gives a key the state d.Then. It returns false, and changes nothing, if the key is no longer d.Now.
func (c console) commit(ctx context.Context, d history.Difference) (bool, error) {
	plan := history.NewPlan(c.past(), history.Options{})
	defer plan.Close()
	if err := plan.AddWrite(d); err != nil {
		return false, err
	}
	outcome, err := plan.Apply(ctx, history.ApplyOptions{Skipped: func(history.Step) {}})
	if outcome.Counts[history.SkipTooLarge] > 0 {
		return false, rpctypes.ErrGRPCRequestTooLarge
	}
	return outcome.Counts.Writes() > 0, err
}

// brokenJSON returns a warning if after is not valid JSON, although before was a JSON object or array,
// or was empty and after begins like an object.
func brokenJSON(before, after []byte) string {
	const byteOrderMark = "\ufeff"
	before = bytes.TrimSpace(bytes.TrimPrefix(before, []byte(byteOrderMark)))
	after = bytes.TrimRight(bytes.TrimPrefix(after, []byte(byteOrderMark)), " \t\r\n")
	wasJSON := json.Valid(before) && (before[0] == '{' || before[0] == '[')
	newObject := len(before) == 0 && bytes.HasPrefix(bytes.TrimSpace(after), []byte("{"))
	syntax, broken := errors.AsType[*json.SyntaxError](json.Unmarshal(after, new(json.RawMessage)))
	if !broken || !wasJSON && !newObject {
		return ""
	}
	line := 1 + bytes.Count(after[:max(syntax.Offset-1, 0)], []byte("\n"))
	return fmt.Sprintf("The new value is not valid JSON. Line %d: %v.", line, syntax)
}

// target returns the key as the edit leaves it, or nil if it deletes the key. New text keeps the key's lease and line endings.
func (c console) target(ctx context.Context, key []byte, e edit, now *mvccpb.KeyValue) (*mvccpb.KeyValue, error) {
	switch {
	case e.Delete && now == nil:
		return nil, invalid("the key does not exist")
	case e.Delete:
		return nil, nil
	case e.Text != nil:
		text := *e.Text
		if bytes.Contains(now.GetValue(), []byte("\r\n")) {
			text = strings.ReplaceAll(strings.ReplaceAll(text, "\r\n", "\n"), "\n", "\r\n")
		}
		if refusal := whyNotEditable(now.GetValue()); refusal != "" {
			return nil, invalid("%s", refusal)
		}
		if len(text) > valueBytesMax {
			return nil, invalid("the value has %d bytes, and the console writes at most %d: use etcdctl", len(text), valueBytesMax)
		}
		return &mvccpb.KeyValue{Key: key, Value: []byte(text), Lease: now.GetLease()}, nil
	}
	then, err := c.readKey(ctx, key, e.Restore)
	switch {
	case err != nil:
		return nil, err
	case then == nil:
		return nil, invalid("the key did not exist at revision %d", e.Restore)
	case history.IncludeLeases.Decide(history.Difference{Then: then, Now: now}) == history.SkipLease:
		return nil, invalid("the key has another lease now, and its client renews only that one: delete the key first to restore it")
	}
	return then, nil
}

// conflict returns what has happened to a key since it was opened.
func (c console) conflict(ctx context.Context, key []byte, e edit) (result editResult, err error) {
	var opened *mvccpb.KeyValue
	if e.Opened != 0 {
		if opened, err = c.readKey(ctx, key, e.Opened); err != nil && !errors.Is(err, errCompacted) {
			return result, err
		}
	}
	now, err := c.readKey(ctx, key, current)
	return editResult{comparison: compare(key, opened, now, e.Reveal), Conflict: true, Revision: now.GetModRevision()}, err
}
