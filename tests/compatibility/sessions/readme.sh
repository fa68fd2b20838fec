example README:20 'make up' 'balsa up'
printed '^hello$|^OK$'
example README:38
printed '^hello$'
example README:50
example README:61
example README:78 '--seconds 5' '--seconds 0.3'
printed '^ +5 +16 '

upgrade_step 'A container whose image cannot be pulled now waits.'
example README:104 'balsa up' 'balsa up --pull=off'
printed 'successfully rolled out'
