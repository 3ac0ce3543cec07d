package verdict

import (
	"cmp"
	"slices"
	"time"

	statusv1 "github.com/holdfastdb/holdfast/proto/holdfast/status/v1"
)

const (
	// backupSilence is how long a backup may send no report before it is listed as down. It reports every 2 s.
	backupSilence = 15 * time.Second
	// backupListed is how long it then stays listed, like a crashed service. After that it is a warning, because
	// it may have been retired.
	backupListed = 5 * time.Minute
)

// backups returns the rows and findings of the backup processes.
func (c cluster) backups() (rows []*statusv1.Instance, findings []*statusv1.Finding) {
	const restart = "Check the log of `holdfast backup run`, and restart it."
	for _, record := range c.backupRecords() {
		report, age := record.GetReport(), milliseconds(record.GetAgeMs())
		row := &statusv1.Instance{
			Name: report.GetName(), Role: statusv1.Role_ROLE_BACKUP, Address: report.GetDestination(), Version: report.GetVersion(), Health: healthy,
		}
		switch {
		case age >= backupListed:
			findings = append(findings, finding(warning, restart, "The backup to %s has not reported for %s", row.GetAddress(), roughly(age)))
			continue
		case age >= backupSilence:
			row.Health, row.Reason = down, "no report for "+roughly(age)
			findings = append(findings, finding(failed, restart, "The backup to %s is down: new writes may not be restorable", row.GetAddress()))
		case report.GetProblem() != "":
			row.Health, row.Reason = unhealthy, report.GetProblem()
			findings = append(findings, finding(degraded, "Check the backup's log and its bucket.",
				"Recent writes may not be restorable from %s: %s", row.GetAddress(), row.GetReason()))
		}
		rows = append(rows, row)
	}
	return rows, findings
}

// backupRecords returns the newest record that any member has of each backup process. It omits processes that
// shut down, and silent ones whose destination has a newer record, since a successor may have another name.
func (c cluster) backupRecords() (kept []*statusv1.BackupRecord) {
	var all []*statusv1.BackupRecord
	for _, member := range c {
		all = append(all, member.Description.GetBackups()...)
	}
	slices.SortFunc(all, func(a, b *statusv1.BackupRecord) int { return cmp.Compare(a.GetAgeMs(), b.GetAgeMs()) })
	runs, destinations := map[uint64]bool{}, map[string]bool{}
	for _, record := range all {
		report := record.GetReport()
		replaced := destinations[report.GetDestination()] && milliseconds(record.GetAgeMs()) >= backupSilence
		if !runs[report.GetRun()] && !report.GetStopping() && !replaced {
			kept = append(kept, record)
		}
		runs[report.GetRun()], destinations[report.GetDestination()] = true, true
	}
	slices.SortFunc(kept, func(a, b *statusv1.BackupRecord) int {
		return cmp.Or(cmp.Compare(a.GetReport().GetName(), b.GetReport().GetName()), cmp.Compare(a.GetReport().GetRun(), b.GetReport().GetRun()))
	})
	return kept
}
