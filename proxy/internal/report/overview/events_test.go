package overview

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	statusv1 "github.com/holdfastdb/holdfast/proto/holdfast/status/v1"
)

func TestEventsOfSeveralMembersCountOnce(t *testing.T) {
	saw := func(id uint64, events ...*statusv1.Event) member {
		return member{ID: id, description: &statusv1.DescribeResponse{Events: events}}
	}
	at := func(ageMs uint64, text string) *statusv1.Event { return &statusv1.Event{AgeMs: ageMs, Text: text} }
	var got []string
	for _, event := range mergeEvents([]member{
		saw(1, at(90, "raised"), at(60, "cleared"), at(30, "raised")),
		saw(2, at(91, "raised"), at(59, "cleared"), at(40, "defragmented"), at(29, "raised")),
		saw(3, at(35, "started"), at(28, "raised")),
		{},
	}) {
		got = append(got, fmt.Sprint(event.GetAgeMs(), " ", event.GetText()))
	}
	require.Equal(t, []string{"91 raised", "60 cleared", "40 defragmented", "35 started", "30 raised"}, got)
}

func TestAlarmsNameTheirMember(t *testing.T) {
	require.Equal(t, []string{"etcdserver: no leader", "alarm:NOSPACE on a", "alarm:CORRUPT on ff"}, nameAlarms(
		[]string{"etcdserver: no leader", "memberID:5  alarm:NOSPACE", "memberID:255 alarm:CORRUPT"},
		[]member{{ID: 5, Name: "a"}}))
}
