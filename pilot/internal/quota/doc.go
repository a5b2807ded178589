// Package quota measures the memory, processes and disk space that a guest's pilot and all its workers use, and
// decides which jobs must stop.
//
// A guest's owner has neither root nor a control group, so the kernel cannot enforce limits on a sum. The usage
// is polled instead. It can exceed a limit by the amount that the workers allocate between two polls and until
// they are killed.
//
// A hostile program can hide some usage from the polls:
//
//   - kernel memory, such as socket buffers, and shared anonymous pages that no process has mapped;
//   - deleted files that are only mapped, or whose descriptor is not in a process's main table;
//   - deleted files of a process that is not dumpable, during its first seconds;
//   - files that it moves between directories during each scan.
//
// [DiskLoss] limits the hidden disk space. [Reserves] reports when the host itself is nearly out of memory or disk space.
//
// Package enter applies the limits that the kernel can enforce for each worker.
package quota
