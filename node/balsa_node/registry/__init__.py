"""A registry on loopback whose storage is the user's store of images.

What is pushed is unpacked at once, so a pod starts without a pull, and `balsa image` lists and removes it.
"""
