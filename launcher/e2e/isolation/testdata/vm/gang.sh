# Four guests reach each other by name, and have separate disks. In a sandbox they reach nothing else.
cat >talk.sh <<'END'
if nc -w 3 "$1" 22 </dev/null 2>/dev/null | grep -q SSH; then echo outside; fi
mkdir /var/www && hostname >/var/www/name && httpd -p 7000 -h /var/www
if [ "$ZORILLA_RANK" = 0 ]; then
	for rank in 1 2 3; do until wget -qO- "http://worker-$rank:7000/name" 2>/dev/null; do sleep 1; done; done
	for rank in 1 2 3; do until echo done | nc "worker-$rank" 7001 2>/dev/null; do sleep 1; done; done
else
	nc -l -p 7001 </dev/null >/dev/null
fi
END
zorilla run --image "$TINY" $FLAGS -n 4 --set lab.slots=4 sh talk.sh "$HOST" | sort -u | xargs >said
case $LEVEL in
full | namespaces) [ "$(cat said)" = "worker-1 worker-2 worker-3" ] ;;
*) [ "$(cat said)" = "outside worker-1 worker-2 worker-3" ] ;;
esac
