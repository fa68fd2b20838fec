# What both kinds of machine do at their start.
hostname laptop
echo '127.0.0.1 localhost laptop' > /etc/hosts
[ -e /home/ada ] || useradd --create-home --uid 1000 --shell /bin/bash --groups docker ada
