package pbs

import (
	"cmp"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/backends/batch"
	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
)

// defaultWalltime returns the time limit of a job that requests none, or 0 if that is unknown or not below limit.
func defaultWalltime(server, queue map[string]string, limit time.Duration) time.Duration {
	const name = "resources_default.walltime"
	text := queue[name]
	if strings.EqualFold(queue["queue_type"], "Execution") { // the destination of a routing queue may have its own default
		text = cmp.Or(text, server[name])
	}

	d, ok := batch.ParseWalltime(text, time.Second)
	isBelowLimit := limit == 0 || d < limit
	if !ok || !isBelowLimit {
		return 0
	}
	return d
}

// maxRunning returns the number of jobs that the attributes of a server or queue allow the user to run, or 0.
func maxRunning(attributes map[string]string, user string) int {
	ofUser, _ := batch.Number(attributes["max_user_run"])
	ofAll, _ := batch.Number(attributes["max_running"])
	return lowest(ofUser, ofAll, userLimit(attributes["max_run"], user))
}

// maxSubmitted returns the number of jobs that the attributes of a server or queue allow the user to have, or 0.
func maxSubmitted(attributes map[string]string, user string) int {
	ofAll, _ := batch.Number(attributes["max_queuable"])
	return lowest(ofAll, userLimit(attributes["max_queued"], user))
}

var limitEntry = lazyregexp.New(`\[([uo]:[^=\]]+)=([0-9]+)\]`)

// userLimit returns the user's limit in a value such as "[o:PBS_ALL=100],[u:PBS_GENERIC=2],[u:alice=5]", or 0. A limit
// that names the user replaces the generic one. Limits of groups and projects are ignored.
func userLimit(value, user string) int {
	limits := make(map[string]int)
	for _, m := range limitEntry.FindAllStringSubmatch(value, -1) {
		limits[m[1]], _ = batch.Number(m[2])
	}

	own, isNamed := limits["u:"+user]
	if !isNamed {
		own = limits["u:PBS_GENERIC"]
	}
	return lowest(own, limits["o:PBS_ALL"])
}

// lowest returns the lowest of the limits that are not 0, or 0.
func lowest(limits ...int) int {
	least := 0
	for _, n := range limits {
		if n > 0 {
			least = min(n, cmp.Or(least, n))
		}
	}
	return least
}
