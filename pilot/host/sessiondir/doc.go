// Package sessiondir keeps all files that agents create on a host in one place, and removes them.
//
// Each user has a base directory in the host's scratch space. Each session has a directory there ([Dir]),
// which all of its agents on the host share. Each agent holds a shared lock on that directory, and the
// last agent to leave removes it. If an agent is killed, its files are removed by its reaper, a process
// that outlives it, or by the next agent that starts on the host ([RemoveStale]).
//
// A directory with undelivered results remains; see package pilot/held. The file cache, in which a site stores the files
// of jobs for later runs, is beside the sessions' directories ([Files]).
package sessiondir
