// Package gram submits jobs to a Globus GRAM5 gatekeeper: gram://host:2119/jobmanager-slurm.
// Such a site takes jobs and has no login. Package gsi holds the certificates.
//
// Every request has a TLS connection of its own, and at most four are open at a time.
//
//	to the gatekeeper    a limited proxy and the job in RSL; it answers with the job's contact
//	to that contact      commit, status, renew, cancel, commit the end
//
// The gatekeeper proves that it is the host. The contact leads to a job manager, which runs
// under the user's account on another port and proves that it acts for the user.
//
// The one rule: a job runs only after its commit, and we commit only when we have its contact.
// So a lost reply never makes a second job. The site drops what is not committed.
//
// The backend does nothing in the background. Asking for a job's state also renews its
// proxy, restarts a job manager that has died, and lets the site remove a job that has ended.
//
// A job is /bin/sh with the script of package batch. GRAM moves files only from a server of
// the client's, so the script travels in the job's environment, with its files and input. It
// is unset before anything runs. The site keeps it in its own files until the job ends:
// a secret in it should be good only once.
//
// GRAM cannot list jobs or queues, and most job managers tell no exit status.
package gram
