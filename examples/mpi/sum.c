// Sums a vector over all ranks with MPI_Allreduce. Each rank also writes its host's name to a file.
// The optional argument is the vector's size in MB.
#include <mpi.h>
#include <stdio.h>
#include <stdlib.h>

int main(int argc, char **argv) {
	int rank, size, length;
	char host[MPI_MAX_PROCESSOR_NAME], name[32];
	MPI_Init(&argc, &argv);
	MPI_Comm_rank(MPI_COMM_WORLD, &rank);
	MPI_Comm_size(MPI_COMM_WORLD, &size);
	MPI_Get_processor_name(host, &length);

	int count = 1 + (argc > 1 ? atoi(argv[1]) : 0) * (1000000 / sizeof(double));
	double *vector = malloc(count * sizeof *vector);
	for (int i = 0; i < count; i++)
		vector[i] = rank + 1;
	MPI_Allreduce(MPI_IN_PLACE, vector, count, MPI_DOUBLE, MPI_SUM, MPI_COMM_WORLD);
	if (rank == 0)
		printf("%d ranks, sum %g\n", size, vector[count - 1]);

	snprintf(name, sizeof name, "rank-%d", rank);
	FILE *file = fopen(name, "w");
	if (file == NULL)
		MPI_Abort(MPI_COMM_WORLD, 1);
	fprintf(file, "%s\n", host);
	fclose(file);
	return MPI_Finalize();
}
