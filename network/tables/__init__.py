"""Reads text files and tables as people save them. Their readers elsewhere give the columns a meaning."""
