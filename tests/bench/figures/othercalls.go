package main

// otherCalls returns the CPU time of the calls and commands that have no table of their own, as ratios to etcd's.
func otherCalls() table {
	t := table{head: "Call | Standalone", subject: "CPU time of ", ratiosOnly: true}
	for _, call := range [][2]string{
		{"lock-100", "Free locks"},
		{"lock-contended-100", "Contended locks"},
		{"election-100", "Elections"},
		{"time-to-live-100", "Times to live"},
		{"list-pages-one", "Paged lists"},
		{"list-count-one", "Counts"},
		{"range-sorted-one", "Sorted lists"},
		{"snapshot-stream-one", "Snapshots"},
		{"hashkv-one", "`HashKV`"},
		{"defragment-one", "`Defragment`"},
		{"lease-list-one", "Lease lists"},
		{"http-metrics-one", "`/metrics`"},
		{"http-health-one", "`/health`"},
		{"http-readyz-one", "`/readyz`"},
		{"http-livez-one", "`/livez`"},
		{"ctl-get-one", "`ctl get`"},
		{"snapshot-save-one", "`ctl snapshot save`"},
		{"snapshot-status-one", "`snapshot status`"},
		{"snapshot-restore-one", "`snapshot restore`"},
	} {
		ratio := cell{series{call[0], standalone, cpu}, series{call[0], etcd, cpu}}
		t.lines = append(t.lines, line{label: call[1], cells: []cell{ratio}})
	}
	return t
}
