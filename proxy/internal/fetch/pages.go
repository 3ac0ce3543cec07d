package fetch

import (
	"cmp"
	"context"
	"time"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/proxy/internal/nodes/calls"
	"github.com/holdfastdb/holdfast/proxy/internal/wire"
	"github.com/holdfastdb/holdfast/services/memory/unsent"
)

const (
	// firstPageKeys is the number of keys in the first page of a RangeStream, as in etcd.
	firstPageKeys = 10
	// A client that takes longer than slowPage to accept a page gets smaller ones.
	slowPage = 100 * time.Millisecond
)

// PageSink sends one message of a RangeStream with its revision. It blocks while the client is not reading.
type PageSink = func(frame *wire.Frame, revision int64) error

// Pages serves a RangeStream. It fetches each page with a call of its own, once send has accepted the
// previous one. So a stream holds two pages at most, and nothing at a node, however slowly its client reads.
//
// A node sends all pages in one call if they are not in key order. The
// stream then reserves the memory that the node expects it to hold at a time.
func (f *Fetcher) Pages(ctx context.Context, call *calls.Call, conn *unsent.Conn, send PageSink) error {
	s := pageStream{fetcher: f, call: *call, conn: conn, send: send}
	s.call.PageKeys = firstPageKeys
	s.call.ResponseBytesMax = SmallBytesMax
	for !s.done {
		if err := s.fetch(ctx); err != nil {
			return err
		}
	}
	return nil
}

// pageStream is the state of one RangeStream.
type pageStream struct {
	fetcher *Fetcher
	conn    *unsent.Conn
	send    PageSink
	// call asks for the next page.
	call calls.Call
	done bool
	// sentKeys counts the keys of the earlier calls, and revision is the revision at the first of them.
	sentKeys, revision int64
}

// fetch makes one call within its reservation, sends the result and prepares the next call.
func (s *pageStream) fetch(ctx context.Context) (err error) {
	config := &s.fetcher.config
	var reserved *Response
	if bytes := s.call.ResponseBytesMax; bytes > SmallBytesMax {
		if reserved, err = config.Responses.Reserve(ctx, s.fetcher.claim(ctx, &s.call, bytes)); err != nil {
			return err
		}
		defer reserved.Release()
	}
	s.done = true
	var page *consensusv1.StreamPart
	err = config.Calls.Stream(ctx, new(s.call), func(part *consensusv1.StreamPart) error {
		switch {
		case part.GetTotalBytes() > 0:
			s.done = false
			s.call.ResponseBytesMax = part.GetTotalBytes()
			if reserved != nil { // the range is growing
				s.call.ResponseBytesMax += part.GetTotalBytes() / 8
			}
		case part.GetRest() != nil:
			page = part
		default:
			return s.sendPage(part, reserved)
		}
		return nil
	})
	if page == nil {
		return err
	}
	return s.continueAfter(page, reserved)
}

// continueAfter sends a page that is not the last, and sizes the next one by the client's speed.
func (s *pageStream) continueAfter(page *consensusv1.StreamPart, reserved *Response) error {
	bytes, keys := int64(len(page.GetResponse())), wire.PageKeys(page.GetResponse())
	s.revision = cmp.Or(s.revision, page.GetRevision())
	rest := page.GetRest()
	began := time.Now()
	if err := s.sendPage(page, reserved); err != nil {
		return err
	}
	s.done = false
	s.sentKeys += keys
	s.call.Request = rest.GetRequest()
	s.call.Credentials = rest.GetCredentials()
	s.call.MinRevision = s.revision
	s.call.PageKeys = 2 * keys
	if time.Since(began) > slowPage && bytes > SmallBytesMax/4 {
		s.call.PageKeys = max(1, keys/4)
	}
	expected := (bytes + bytes/4) * s.call.PageKeys / max(1, keys)
	s.call.ResponseBytesMax = max(SmallBytesMax, min(expected, max(bytes, MediumBytesMax)))
	return nil
}

// sendPage sends a page within reserved, which is nil if the page was expected to be small.
func (s *pageStream) sendPage(part *consensusv1.StreamPart, reserved *Response) error {
	page, revision := part.GetResponse(), cmp.Or(s.revision, part.GetRevision())
	if s.sentKeys > 0 && part.GetRest() == nil {
		page = wire.ContinuedPage(page, s.sentKeys, s.revision)
	}
	switch {
	case reserved != nil:
		return s.send(&wire.Frame{Pooled: reserved.SendPage(s.conn, page)}, revision)
	case len(page) <= SmallBytesMax:
		return s.send(&wire.Frame{Data: page}, revision)
	}
	adopted := s.fetcher.config.Responses.Adopt(page) // a page that exceeds its estimate is charged too
	defer adopted.Release()
	return s.send(&wire.Frame{Pooled: adopted.Send(s.conn)}, revision)
}
