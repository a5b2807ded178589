# holds_results DIR succeeds if a session's directory has undelivered results; see held.Paths.
holds_results() {
	set -- "$1"/kept-*/bundle-*
	[ -f "$1" ]
}
