"""Other machines: how they are invited, how they join and leave, and how other people get in.

on the first machine   invitation (bootstrap tokens), guests (kubeconfigs for other people)
on the other one       discovery (whom to trust), join, member (start, status, leave), autostart
"""
