package etcddir

import (
	"encoding/json"
	"path"
	"slices"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/membershippb"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/holdfastdb/holdfast/consensus-node/internal/state/member"
	"github.com/holdfastdb/holdfast/services/api/protofield"
)

// v2Request is a request to the v2 store. etcd's API module no longer has the message.
type v2Request struct {
	method, path, value     string
	dir, recursive, refresh bool
	// prevExist is nil unless the request depends on whether the key exists. compares is set if it
	// depends on the key's value or index.
	prevExist *bool
	compares  bool
	// expirationNS is 0 for a key without a TTL. nowNS is the time of a SYNC.
	expirationNS, nowNS uint64
}

// parseV2Request returns false if data is not a v2 request.
func parseV2Request(data []byte) (v2Request, bool) {
	const (
		method, key, value, dir, prevValue, prevIndex, prevExist = 2, 3, 4, 5, 6, 7, 8
		expiration, recursive, now, refresh                      = 9, 12, 15, 17
	)
	texts, numbers := map[protowire.Number][]byte{}, map[protowire.Number]uint64{}
	for f, err := range protofield.All(data) {
		if err != nil {
			return v2Request{}, false
		}
		if f.Type == protowire.BytesType {
			texts[f.Number] = f.Bytes
		} else {
			numbers[f.Number] = f.Int
		}
	}
	r := v2Request{
		method: string(texts[method]), path: path.Clean(string(texts[key])), value: string(texts[value]),
		dir: numbers[dir] != 0, recursive: numbers[recursive] != 0, refresh: numbers[refresh] != 0,
		compares: len(texts[prevValue]) > 0 || numbers[prevIndex] != 0, expirationNS: numbers[expiration], nowNS: numbers[now],
	}
	if exists, set := numbers[prevExist]; set {
		r.prevExist = new(exists != 0)
	}
	// etcd logs a QGET without a path for each /health request.
	return r, r.method == "SYNC" || r.method == "QGET" || slices.Contains([]string{"PUT", "POST", "DELETE"}, r.method) && path.IsAbs(r.path)
}

// v3 returns the request with which etcd 3.6 and later change what r changes outside the v2 store:
// a member's name and client URLs, which it publishes at each start. It returns nil for any other.
func (r v2Request) v3() (*pb.InternalRaftRequest, error) {
	dir, isAttributes := strings.CutSuffix(r.path, "/attributes")
	if r.method != "PUT" || !isAttributes || path.Dir(dir) != v2Members {
		return nil, nil
	}
	id, err := member.ParseRowKey([]byte(path.Base(dir)))
	if err != nil {
		return nil, err
	}
	var m member.Member
	err = json.Unmarshal([]byte(r.value), &m)
	return &pb.InternalRaftRequest{ClusterMemberAttrSet: &membershippb.ClusterMemberAttrSetRequest{
		Member_ID: id, MemberAttributes: &membershippb.Attributes{Name: m.Name, ClientUrls: m.ClientURLs},
	}}, err
}
