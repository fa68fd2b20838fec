"""A cluster inside the test's process, in virtual time: real commands, and the real supervisor with its control
socket.

virtual_time  the clock, which moves only while everybody waits
processes     the components: they start, take signals and end, and run no code
network       ports and network namespaces, of which none is real
store         the store in memory, for the tests that need one
servers       what they answer over HTTP, with the fake API server behind it
shortcuts     what is computed once for all tests
cluster       the supervisor's thread, and `balsa`, which returns what a command prints
"""
