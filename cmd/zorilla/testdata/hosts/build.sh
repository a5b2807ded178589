# Builds the example for each MPI implementation. Intel MPI has the same binary interface as MPICH.
set -e
mpicc -o sum "$SUM"
cc -o sum-5 "$SUM" -I"$OPENMPI5/include" -L"$OPENMPI5/lib" -Wl,-rpath,"$OPENMPI5/lib" -lmpi
cc -o sum-mpich "$SUM" -I"$MPICH/include" -L"$MPICH/lib" -Wl,-rpath,"$MPICH/lib" -lmpi
cc -o sum-intel "$SUM" -I"$MPICH/include" -L"$INTELMPI/lib" -Wl,-rpath,"$INTELMPI/lib" -l:libmpi.so.12
