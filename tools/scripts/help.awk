# Prints `make help` from the Makefile. A line "## TARGET: TEXT" describes a target, and a line
# "# ---- TITLE ----" begins a group. The targets in the variable `first` come before all groups.
/^# ---- / {
	gsub(/^# -+ | -+$/, "")
	title = "\n" $0 ":\n"
}

/^## / {
	colon = index($0, ": ")
	target = substr($0, 4, colon - 4)
	line[target] = sprintf("  %-16s %s\n", target, substr($0, colon + 2))
	if (!index(" " first " ", " " target " ")) {
		groups = groups title line[target]
		title = ""
	}
}

END {
	print "Start here:"
	count = split(first, targets, " ")
	for (i = 1; i <= count; i++) printf "%s", line[targets[i]]
	printf "%s", groups
}
