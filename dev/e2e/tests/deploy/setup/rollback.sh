# shellcheck shell=bash
# The previous release, which is $EARLIER, runs with the files that `setup` has written.

machines 1 2 3
follow_manual setup
start_writer

runs_earlier() { [[ $(log_of "$1" | grep -c 'ready to serve') = 2 ]]; }
for number in 1 2 3; do
    service "$number" stop
    install "$EARLIER" "$(program_of "$number")"
    restart "$number"
    eventually runs_earlier "$number"
    eventually is_healthy
    writer_goes_on
done
rejects 'permission denied' as "$TOP/app/shop" put /other 1

for number in 1 2 3; do
    upgrade "$number"
    eventually is_healthy
done
writer_goes_on
has_all_writes
