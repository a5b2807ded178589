// Package arc submits jobs to a NorduGrid ARC Compute Element (CE), version 6 or 7, through its REST API:
// arc://host:443. Such a site accepts jobs but offers no shell.
//
// The user logs in with a bearer token or with an X.509 proxy certificate (see package gsi). Neither is
// delegated to the site, so a job cannot act for the user.
//
// A submission has two steps:
//
//	POST jobs?action=new           the description in xRSL; the CE answers with the job's ID
//	PUT  jobs/ID/session/job.sh    the script of package batch, including its files and input
//
// The CE starts a job only when its script has arrived, so the second step is a commit. A lost response
// never makes two jobs run. Only the script contains secrets, and the CE shows it only to the job's owner.
//
// The CE stores an ended job until the user cleans it. The backend cleans a job when it cancels the job,
// and when a status query shows that the job has ended. It does nothing in the background.
//
// Responses are requested in XML, because the JSON of ARC 6 has a different form for lists of zero, one
// and several elements.
package arc
