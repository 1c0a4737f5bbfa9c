"""The parts of `Control`, one class for each subject.

They wait for reads and start transactions. The rules that run inside a transaction are in `manager/transactions`.
"""
