// Package spacealarm raises the NOSPACE alarm of a follower, and clears the NOSPACE alarms that the cluster has raised
// by itself. An alarm that a client has raised stays until a client disarms it, and so does one whose origin is
// unknown because an earlier release has applied entries since; see apply.View.AutomaticAlarms.
//
// # Who clears an alarm
//
// A member clears its own alarm, because only it knows all of its limits. So the alarm of a member that is down
// stays until that member returns or is removed. The leader clears the alarms of IDs that are not in the member
// list, as after a removal or a restore.
//
// # When
//
// The next write must succeed, and the alarm must not return at once. So all of these must have held for five seconds:
//
//   - The member's database is well below the quota and the limit of its file; see quota.Usage.Recovered.
//   - Its disk is not low on space, and it has no other fault.
//   - It has refused no write for exceeding the quota. A client that retries a write which is too large for a
//     small quota therefore keeps the alarm raised, instead of raising it again and again.
//
// Then the member asks the other voters, and waits while one of them is close to its own quota, as during a rolling
// restart that raises the quota. It ignores a voter that does not answer, has a fault or knows no leader, because
// such a voter raises no alarm.
package spacealarm
