package datadir

import (
	"bufio"
	"encoding/binary"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
)

// A file of etcd's WAL is a sequence of frames: 8 bytes of length, a record, and padding to 8 bytes.
// A record is a protobuf message with a type and a payload. Zeros follow the last frame.
const (
	frameLengthMask = 1<<56 - 1
	frameAlignment  = 8
	recordTypeField = 1
	recordDataField = 3
	recordTypeEntry = 2
)

// lastEtcdIndex returns the highest Raft index in etcd's WAL, or 0 if it has no entries.
func lastEtcdIndex(dir string) (last uint64, err error) {
	files, err := os.ReadDir(dir)
	for _, file := range files {
		if strings.HasSuffix(file.Name(), ".wal") {
			index, fileErr := lastIndexIn(filepath.Join(dir, file.Name()))
			last, err = max(last, index), errors.Join(err, fileErr)
		}
	}
	return last, err
}

func lastIndexIn(path string) (last uint64, err error) {
	file, err := os.Open(path)
	if err != nil {
		return 0, err
	}
	defer file.Close()
	for r := bufio.NewReader(file); ; {
		var length uint64
		if err := binary.Read(r, binary.LittleEndian, &length); err != nil || length == 0 {
			return last, unlessEOF(err)
		}
		length &= frameLengthMask
		frame, err := io.ReadAll(io.LimitReader(r, int64((length+frameAlignment-1)/frameAlignment*frameAlignment)))
		if err != nil || uint64(len(frame)) < length { // a torn last frame was never committed
			return last, err
		}
		last = max(last, entryIndex(frame[:length]))
	}
}

func unlessEOF(err error) error {
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return nil
	}
	return err
}

// entryIndex returns the index of the entry in a record, or 0 for any other record.
func entryIndex(record []byte) uint64 {
	var kind uint64
	for len(record) > 0 {
		field, _, size := protowire.ConsumeField(record)
		if size < 0 {
			return 0
		}
		value := record[protowire.SizeTag(field):size]
		record = record[size:]
		switch {
		case field == recordTypeField:
			kind, _ = protowire.ConsumeVarint(value)
		case field == recordDataField && kind == recordTypeEntry:
			data, _ := protowire.ConsumeBytes(value)
			if entry := (&raftpb.Entry{}); proto.Unmarshal(data, entry) == nil {
				return entry.GetIndex()
			}
		}
	}
	return 0
}
