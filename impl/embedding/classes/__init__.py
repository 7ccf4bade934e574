"""What a user's dataclass declares, and whether two versions of it agree.

``commands``         ``@command``, and calls in the log
``defaults``         which defaults of parameters a call may omit
``result_encoding``  the values and exceptions that calls return
``schema``           the fields and commands of the class, and their checks
``versions``         comparing the class with stored types, and with the peers' classes
"""
