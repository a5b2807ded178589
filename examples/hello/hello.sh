#!/bin/sh
# Prints the worker's rank and the number of workers, which Zorilla puts in the environment.
echo "hello from worker $ZORILLA_RANK of $ZORILLA_SIZE on ${ZORILLA_HOSTNAME:-$(hostname)}"
