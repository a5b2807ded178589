# mpirun starts a process in each worker.
cat >sum.c <<'END'
#include <mpi.h>
#include <stdio.h>
int main(void) {
	int rank, sum;
	MPI_Init(0, 0);
	MPI_Comm_rank(MPI_COMM_WORLD, &rank);
	MPI_Allreduce(&rank, &sum, 1, MPI_INT, MPI_SUM, MPI_COMM_WORLD);
	printf("%d\n", sum);
	return MPI_Finalize();
}
END
mpicc.openmpi -o sum sum.c
[ "$(zorilla run $FLAGS -n 3 mpirun.openmpi ./sum | xargs)" = "3 3 3" ]
