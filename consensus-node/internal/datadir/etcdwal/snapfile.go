package etcdwal

import (
	"fmt"
	"io"
	"path/filepath"
)

// ReadStore calls read with etcd's v2 store as of the snapshot, in JSON, from the snapshot's file in dir.
func (s Snapshot) ReadStore(dir string, read func(io.Reader) error) error {
	const sumField, snapshotField = 1, 2 // of the file
	const dataField = 1                  // of the raftpb.Snapshot in it
	path := filepath.Join(dir, fmt.Sprintf("%016x-%016x.snap", s.Term, s.Index))
	return readFile(path, func(f *file) error {
		outer, outerErr := f.fields(span{0, f.size})
		content := outer[snapshotField].bytes
		inner, innerErr := f.fields(content)
		if outerErr != nil || innerErr != nil || uint64(f.checksum(0, content)) != outer[sumField].number {
			return fmt.Errorf("%s is damaged", path)
		}
		data := inner[dataField].bytes
		return read(io.NewSectionReader(f.source, data.start, data.size()))
	})
}
