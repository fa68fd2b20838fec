"""`balsa kill --wait`: follows what a kill or a pause leads to."""
