"""`balsa chaos --observe`: checks a cluster while somebody else breaks it."""
