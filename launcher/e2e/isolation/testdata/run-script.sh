# Run the script $1 with these functions.

# skip REASON ends a script that has nothing to test with this driver. If the driver refuses a feature, use refused.
skip() {
	echo "$1" >skipped
	exit 77
}

# refused PATTERN ARGUMENT... runs zorilla, which must fail with a message that matches the pattern.
refused() {
	pattern=$1
	shift
	if zorilla "$@" 2>refusal; then return 1; fi
	cat refusal
	grep -q -e "$pattern" refusal
}

. "$1"
