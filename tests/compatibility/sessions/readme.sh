example README:43 'make up' 'balsa up'
printed '^hello$|^OK$'
example README:70
printed '^hello$'
example README:83
printed '"hello" -> "hello again"'
example README:97
example README:114 '--seconds 5' '--seconds 0.3'
printed '^ +5 +16 '

example README:150
printed 'successfully rolled out'
balsa down --delete

example README:59
curl -fsS http://127.0.0.1:2379/health
