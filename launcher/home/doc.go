// Package home brings to this machine what the workers of one job print and leave behind.
//
// [Outputs] takes it from the pilot that has a rank's newest attempt, and from nobody else. [Saves] keeps
// what a stopped worker had changed for its next attempt. While this machine cannot write ([Fault]),
// results wait at their pilot; when the job ends first they stay there under a lease, and the ledger
// says where ([TaskStays] does that for a sweep).
package home
