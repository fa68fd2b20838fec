"""HTTP/1.1 as the API server speaks it: requests parsed by llhttp, answers written in one piece."""
