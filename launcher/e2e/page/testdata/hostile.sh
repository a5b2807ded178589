#!/bin/sh
# Prints markup, and writes files with markup in their names and contents. Task 1 also prints 100 MB.
script='<script>window.pwned = 1</script><img src=x onerror="window.pwned = 1">'
case $1 in
1) yes "$script" | head -c 100000000 ;;
2) echo "$script" >&2 && exit 1 ;;
esac
echo "$script" | tee page.html picture.png '<img src=x onerror=alert(1)>'
echo '<svg xmlns="http://www.w3.org/2000/svg" onload="window.pwned = 1"/>' >picture.svg
[ "$1" = 1 ] && key=constructor || key=__proto__
echo '{"</script><img src=x onerror=alert(1)>": '"$1, \"$key\": 1}"
