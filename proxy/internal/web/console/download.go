package console

import (
	"context"
	"errors"
	"net/http"
	"strconv"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/holdfastdb/holdfast/services/data/kubernetes"
)

// download sends the bytes that the parameter revision wrote to a key, as a file that no browser displays.
func (c console) download(w http.ResponseWriter, r *http.Request) {
	ctx, cancel := context.WithTimeout(c.AsClient(r.Context(), r), requestTimeout)
	defer cancel()
	value, err := c.wholeValue(ctx, r)
	if err != nil {
		writeError(w, err)
		return
	}
	w.Header().Set("Content-Type", "application/octet-stream")
	w.Header().Set("Content-Disposition", "attachment")
	w.Header().Set("Content-Length", strconv.Itoa(len(value)))
	control := http.NewResponseController(w)
	defer func() { _ = control.SetWriteDeadline(time.Time{}) }()
	for len(value) > 0 && err == nil { // a deadline for each part, so that a slow link finishes
		part := value[:min(len(value), valueBytesMax)]
		value = value[len(part):]
		_ = control.SetWriteDeadline(time.Now().Add(writeTimeout)) // net/http's writers always support deadlines
		_, err = w.Write(part)                                     //nolint:gosec // an attachment, under the page's policy
	}
}

// wholeValue reads the value for download. A value can outlive the compaction of its revision, and is
// then read at the parameter readAt. A Secret needs the parameter reveal.
func (c console) wholeValue(ctx context.Context, r *http.Request) ([]byte, error) {
	key, err := keyParameter(r, "key")
	if err != nil {
		return nil, err
	}
	revision, err := numberParameter(r, "revision")
	if err != nil {
		return nil, err
	}
	readAt, err := numberParameter(r, "readAt")
	if err != nil {
		return nil, err
	}
	kv, request := pb.NewKVClient(c.Conn), &pb.RangeRequest{Key: key, Revision: revision, Serializable: true}
	response, err := kv.Range(ctx, request)
	if errors.Is(err, rpctypes.ErrGRPCCompacted) {
		response, err = kv.Range(ctx, &pb.RangeRequest{Key: key, Revision: readAt, Serializable: true})
	}
	if err != nil {
		return nil, explainPast(err)
	}
	if len(response.GetKvs()) == 0 || response.GetKvs()[0].GetModRevision() != revision {
		return nil, invalid("the key has no value from revision %d: reload the page", revision)
	}
	value := response.GetKvs()[0].GetValue()
	if object := kubernetes.Parse(value); object != nil && object.Secret() && !r.URL.Query().Has("reveal") {
		return nil, invalid("this value is a Secret: show it first")
	}
	return value, nil
}
