# shellcheck shell=bash
# The chart and the image of 0.4.0 are upgraded with their old values, rolled back, and upgraded for good.

install_older_release

step "upgrade the chart and the image"
upgrade --set image=metastore:latest
assert_healthy 3

step "roll back"
roll_back 1 --no-hooks
assert_healthy 3

step "upgrade again, and finalize"
upgrade --set image=metastore:latest
assert_healthy 3
ctl upgrade finalize

resize 5
