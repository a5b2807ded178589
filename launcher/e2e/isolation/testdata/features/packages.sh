# Python and conda packages are installed, and used, inside the sandbox or the image.
echo six==1.16.0 >requirements.txt
[ "$(zorilla run $FLAGS --packages requirements.txt python3 -c 'import six; print(six.__version__)')" = 1.16.0 ]
[ "$(zorilla run $FLAGS --with lua lua -e 'print(6 * 7)')" = 42 ]
