# Read by test-setup.sh and chaos.sh (bash, with errexit).

# memory_temp prints a new temporary folder, which is in memory where the system has room there.
#
# Dozens of brokers and the linker share one disk while the tests run, and then a sync can take
# seconds. Nodes rightly refuse writes in that time, which fails tests that are about other things.
# A killed process leaves the same files in memory as on a disk.
memory_temp() {
	local folder
	if [ "$(df -Pk /dev/shm 2>/dev/null | awk 'NR == 2 { print ($4 > 8 * 1024 * 1024) }')" = 1 ] &&
		folder=$(mktemp -d /dev/shm/polylog.XXXXXX 2>/dev/null); then
		# The tests run programs from the folder, which some systems forbid there.
		printf '#!/bin/sh\n' >"$folder/probe"
		chmod 755 "$folder" "$folder/probe"
		if "$folder/probe" 2>/dev/null; then
			echo "$folder"
			return
		fi
		rm -rf "$folder"
	fi
	folder=$(mktemp -d "${TMPDIR:-/tmp}/polylog.XXXXXX")
	chmod 755 "$folder"
	echo "$folder"
}
