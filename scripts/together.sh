# Read by test-setup.sh and .ci/run (bash, with errexit and pipefail).

# together FIRST SECOND: runs two functions at the same time, and fails if one of them does. The
# output of SECOND is shown when both have ended.
together() (
	later=$(mktemp)
	trap 'cat "$later"; rm -f "$later"' EXIT
	# Unlike a background job, a pipeline ends with Ctrl-C. Nothing flows through this one.
	"$2" >"$later" 2>&1 | "$1"
)
