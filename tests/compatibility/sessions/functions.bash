# What a session uses to follow the manual. A session ends at the first command that fails.
set -e
shopt -u patsub_replacement 2>/dev/null || true
unset BALSA_HOME KUBECONFIG
cd ~/project
export PATH=$PWD/.venv/bin:$PATH
SMALL='--stores 1 --apiservers 1 --schedulers 1 --controller-managers 1 --nodes 1'
_output=~/output
touch "$_output"
exec 3>&1
trap '[ $? = 0 ] || { echo "The session has failed. The last example printed:"; cat "$_output"; } >&3' EXIT

# block NAME [OLD NEW]… prints a block, with each OLD replaced. That fills in placeholders and shortens long runs.
block() {
  local text
  text=$(<~/blocks/"$1") || exit
  shift
  while (($#)); do
    [[ $text == *"$1"* ]] || { echo "the block lacks '$1'" >&3; exit 1; }
    text=${text//"$1"/"$2"}
    shift 2
  done
  printf '%s\n' "$text"
}

# example NAME [OLD NEW]… types a block into this shell.
example() {
  local _typed
  echo "$SECONDS s: $1" >&3
  _typed=$(block "$@") || exit
  rm "$_output" # A background job of an earlier example may still write to it.
  eval "$_typed" >"$_output" 2>&1
}

# printed PATTERN checks the output of the last example.
printed() {
  grep -Eq -- "$1" "$_output" || { echo "expected: $1" >&3; return 1; }
}

# eventually PATTERN COMMAND… repeats a command until it prints that, as a reader would.
eventually() {
  local _pattern=$1 _deadline=$((SECONDS + 60))
  shift
  while "$@" >"$_output" 2>&1 || true; ! grep -Eq -- "$_pattern" "$_output"; do
    ((SECONDS < _deadline)) || { echo "expected: $_pattern" >&3; return 1; }
    sleep 0.5
  done
}

# fails COMMAND… runs a command that the manual shows failing. A usage error does not count.
fails() {
  local _status=0
  "$@" || _status=$?
  ((_status != 0 && _status != 2))
}

# upgrade_step 'TITLE' says that the examples after it need the remedy of this step in the changelog.
upgrade_step() { :; }

# program NAME SCRIPT puts a program on the PATH that stands for one of the reader's.
program() {
  printf '#!/bin/bash\nset -e\n%s\n' "$2" >~/project/.venv/bin/"$1"
  chmod +x ~/project/.venv/bin/"$1"
}
