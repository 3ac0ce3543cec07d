package console

import (
	"cmp"
	"context"
	"net/http"
	"slices"

	historyv1 "github.com/holdfastdb/holdfast/proto/holdfast/history/v1"
	"github.com/holdfastdb/holdfast/services/cluster/history"
)

const changesPerPage = 20

// timelinePage is one page of the revisions that changed a prefix, newest first.
type timelinePage struct {
	Changes []summary `json:"changes"`
	// Next is the parameter revision of the next page, or 0 on the last one.
	Next      int64 `json:"next,string,omitempty"`
	Compacted int64 `json:"compacted,string,omitempty"`
}

// summary is a historyv1.Change for the page. Times are Unix milliseconds, and 0 if unknown.
type summary struct {
	Revision  int64        `json:"revision,string"`
	Key       shown        `json:"key"`
	Created   int64        `json:"created"`
	Updated   int64        `json:"updated"`
	Deleted   int64        `json:"deleted"`
	Bytes     int64        `json:"bytes"`
	Time      int64        `json:"time"`
	Uncertain bool         `json:"uncertain,omitempty"`
	Earliest  int64        `json:"earliest,omitempty"`
	Latest    int64        `json:"latest,omitempty"`
	Undo      *undoSummary `json:"undo,omitempty"`
}

// undoSummary is a historyv1.Undo for the page.
type undoSummary struct {
	Reverts    int64 `json:"reverts,string,omitempty"`
	ReturnsTo  int64 `json:"returnsTo,string,omitempty"`
	Incomplete bool  `json:"incomplete,omitempty"`
}

func summaryOf(c *historyv1.Change) summary {
	at := c.GetTime()
	var undo *undoSummary
	if u := c.GetUndo(); history.IsUndo(u) {
		undo = &undoSummary{Reverts: u.GetReverts(), ReturnsTo: u.GetReturnsTo(), Incomplete: u.GetIncomplete()}
	}
	return summary{
		Undo:     undo,
		Revision: c.GetRevision(), Key: showKey(c.GetKey()), Created: c.GetCreated(), Updated: c.GetUpdated(), Deleted: c.GetDeleted(),
		Bytes: c.GetValueBytes(), Time: at.GetUnixMs(), Uncertain: at.GetUncertain(), Earliest: at.GetEarliestUnixMs(), Latest: at.GetLatestUnixMs(),
	}
}

// timeline lists the changes to the readable keys of a prefix, from the parameter revision or the present back.
func (c console) timeline(ctx context.Context, r *http.Request) (any, error) {
	newest, err := numberParameter(r, "revision")
	if err != nil {
		return nil, err
	}
	parts, err := c.readable(ctx, r, nil)
	if err != nil {
		return nil, err
	}
	page := timelinePage{Changes: []summary{}}
	var listed []*historyv1.Change
	for _, part := range parts {
		response, err := historyv1.NewHistoryClient(c.Conn).ListChanges(ctx, &historyv1.ListChangesRequest{
			Key: []byte(part.Key), RangeEnd: []byte(part.End), MaxRevision: newest, Limit: changesPerPage,
			GroupUndos: true,
		})
		if err != nil {
			return nil, err
		}
		if newest == 0 { // so that all parts end at one revision
			newest = response.GetRevision()
		}
		page.Next, page.Compacted = max(page.Next, response.GetNextRevision()), response.GetCompactRevision()
		listed = append(listed, response.GetChanges()...)
	}
	slices.SortFunc(listed, func(a, b *historyv1.Change) int { return cmp.Compare(b.GetRevision(), a.GetRevision()) })
	var rows []*historyv1.Change
	byFirst := map[int64]*historyv1.Change{}
	for _, change := range listed {
		first := cmp.Or(change.GetUndo().GetFirstRevision(), change.GetRevision())
		row := byFirst[first]
		// Another part may have more of a revision that is on its next page.
		if row == nil && len(rows) == changesPerPage || change.GetRevision() <= page.Next {
			page.Next = max(page.Next, change.GetRevision())
			break
		}
		if row != nil {
			merge(row, change)
			continue
		}
		byFirst[first] = change
		rows = append(rows, change)
	}
	for _, row := range rows {
		page.Changes = append(page.Changes, summaryOf(row))
	}
	return page, nil
}

// merge adds to a change what it did to other keys.
func merge(change, other *historyv1.Change) {
	common := 0
	for common < min(len(change.GetKey()), len(other.GetKey())) && change.GetKey()[common] == other.GetKey()[common] {
		common++
	}
	change.Key = change.GetKey()[:common]
	change.Created += other.GetCreated()
	change.Updated += other.GetUpdated()
	change.Deleted += other.GetDeleted()
	change.ValueBytes += other.GetValueBytes()
}
