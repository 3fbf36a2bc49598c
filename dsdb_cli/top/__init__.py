"""`dsdb top`: a live view of cluster activity in the terminal.

``cluster`` fetches the data, ``screen`` lays it out for any terminal size, and ``live`` displays it and handles key
presses. ``cells`` formats the tables.
"""
