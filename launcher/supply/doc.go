// Package supply compares what the jobs of a session want with the pilots that its
// sites give.
//
// Sites ask the [Supply] how much is wanted, summed over all jobs. Each job keeps its
// [Demand] up to date. When no site can give more pilots and a job does not fit on those
// that are up, the supply ends the job and explains why.
package supply
