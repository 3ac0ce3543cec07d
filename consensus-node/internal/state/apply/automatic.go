package apply

import (
	"encoding/binary"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/holdfastdb/holdfast/consensus-node/internal/state/dbformat"
	"github.com/holdfastdb/holdfast/services/api/protofield"
	"github.com/holdfastdb/holdfast/services/data/schema"
)

// This file records which NOSPACE alarms are automatic: the cluster has raised them by itself, and no client has.
//
// The record affects no outcome and no hash covers it, so it needs no feature level. An earlier release keeps the
// row but does not maintain it, and might apply a client's alarm for the same member. So each entry writes its index
// into the row, and a row with another index is ignored. An alarm of unknown origin counts as a client's.

const (
	// automaticField marks an AlarmRequest as the cluster's own. Earlier releases pass it on and ignore it.
	automaticField protowire.Number = 0x484641 // "HFA"
	// automaticKey is the row of schema.OwnMeta. It holds an index and the alarms' member IDs, all big-endian.
	automaticKey = dbformat.RunningHashPrefix + "_alarms"
	wordBytes    = 8
)

// AutomaticRequest returns the request with which the cluster raises or clears the NOSPACE alarm of a member.
func AutomaticRequest(action pb.AlarmRequest_AlarmAction, member uint64) *pb.AlarmRequest {
	request := &pb.AlarmRequest{Action: action, MemberID: member, Alarm: pb.AlarmType_NOSPACE}
	request.ProtoReflect().SetUnknown(protofield.AppendInt(nil, automaticField, 1))
	return request
}

// IsAutomatic reports whether AutomaticRequest has made the request.
func IsAutomatic(request *pb.AlarmRequest) bool {
	mark := protofield.Find(request.ProtoReflect().GetUnknown(), automaticField, protowire.VarintType)
	return mark.Number != 0 && request.GetAlarm() == pb.AlarmType_NOSPACE
}

// setAutomatic records whether an alarm is automatic. step.finish writes the row.
func (s *step) setAutomatic(al Alarm, automatic bool) {
	m := s.m
	switch at, listed := slices.BinarySearchFunc(m.automatic, al, compareAlarms); {
	case automatic == listed:
	case automatic:
		m.automatic = slices.Insert(slices.Clone(m.automatic), at, al)
	case len(m.automatic) > 1:
		m.automatic = slices.Delete(slices.Clone(m.automatic), at, at+1)
	default:
		m.automatic = nil
		s.res.Batch.Remove(schema.OwnMeta, []byte(automaticKey))
	}
}

func automaticRow(index uint64, alarms Alarms) []byte {
	row := binary.BigEndian.AppendUint64(nil, index)
	for _, al := range alarms {
		row = binary.BigEndian.AppendUint64(row, al.Member)
	}
	return row
}

// rowsFunc is like Loader.Rows.
type rowsFunc = func(bucket string, fn func(key, value []byte) error) error

// readAutomatic returns the automatic alarms of a database whose consistent index is given.
func readAutomatic(rows rowsFunc, index uint64) (alarms Alarms, err error) {
	err = rows(schema.OwnMeta, func(key, value []byte) error {
		if string(key) != automaticKey || len(value) == 0 || len(value)%wordBytes != 0 {
			return nil
		}
		if binary.BigEndian.Uint64(value) == index {
			for id := range slices.Chunk(value[wordBytes:], wordBytes) {
				alarms = append(alarms, Alarm{Member: binary.BigEndian.Uint64(id), Type: pb.AlarmType_NOSPACE})
			}
		}
		return nil
	})
	return alarms, err
}

// CarryAutomaticAlarms returns the rows that keep the automatic alarms of a database automatic in a copy with a new
// consistent index. It returns the errors of rows.
func CarryAutomaticAlarms(rows rowsFunc, newIndex uint64) ([]dbformat.Row, error) {
	var index uint64
	err := rows(schema.Meta, func(key, value []byte) error {
		if string(key) == ConsistentIndexKey && len(value) == wordBytes {
			index = binary.BigEndian.Uint64(value)
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	alarms, err := readAutomatic(rows, index)
	if err != nil || len(alarms) == 0 {
		return nil, err
	}
	return []dbformat.Row{{Bucket: schema.OwnMeta, Key: []byte(automaticKey), Value: automaticRow(newIndex, alarms)}}, nil
}
