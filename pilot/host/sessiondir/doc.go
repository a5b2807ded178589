// Package sessiondir keeps what agents make on a host in one place, and removes it.
//
// Each user has a base directory in the host's scratch space; a session has a directory
// there ([Dir]), which all of its agents on the host share. Each agent holds a shared
// lock on it. The last agent to leave removes everything. An agent that was killed cannot:
// then its reaper, a process that outlives it, removes what it left, or the next
// agent that comes does ([RemoveStale]).
//
// Results that could not be brought home stay beside the session's directory until their
// lease ends ([Results]). So do the files of jobs, where a site keeps them for later runs ([Files]).
package sessiondir
